package rpc_test

import (
	"bytes"
	"context"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/rpc"
	"github.com/taskraft/taskraft/rpc/reason"
	v1 "github.com/taskraft/taskraft/rpc/taskraftv1"
)

// evictAll makes a queue archive all its finished tasks that no unfinished task needs, and waits
// until the given ones are archived.
func evictAll(t *testing.T, m *testMaster, queue string, ids ...uint64) {
	t.Helper()
	settings := &v1.QueueSettings{RetainCount: new(uint64(0)), RetainDeadCount: new(uint64(0)), Archive: new(v1.Archiving_ARCHIVING_ALL)}
	if _, err := m.UpdateQueue(t.Context(), &v1.UpdateQueueRequest{Name: queue, Settings: settings}); err != nil {
		t.Fatal(err)
	}
	for _, id := range ids {
		for !mustGetTask(t, m, id).GetArchived() {
			runtime.Gosched()
		}
	}
}

func mustKill(t *testing.T, m *testMaster, id uint64) {
	t.Helper()
	if _, err := m.KillTask(t.Context(), &v1.KillTaskRequest{Id: id}); err != nil {
		t.Fatal(err)
	}
}

// everyRetry has the ways to retry the dead task id, which is the only one in its queue. Each
// returns the number of tasks that it reports.
var everyRetry = map[string]func(ctx context.Context, m *testMaster, queue string, id uint64) (uint64, error){
	"RetryTask": func(ctx context.Context, m *testMaster, _ string, id uint64) (uint64, error) {
		_, err := m.RetryTask(ctx, &v1.RetryTaskRequest{Id: id})
		return 1, err
	},
	"RetryTasks": func(ctx context.Context, m *testMaster, queue string, _ uint64) (uint64, error) {
		resp, err := m.RetryTasks(ctx, &v1.RetryTasksRequest{Filter: "queue=" + queue})
		return resp.GetCount(), err
	},
	"RetryDead": func(ctx context.Context, m *testMaster, queue string, _ uint64) (uint64, error) {
		resp, err := m.RetryDead(ctx, &v1.RetryDeadRequest{Filter: &v1.DeadFilter{Queue: queue}})
		return resp.GetCount(), err
	},
}

func TestRetriedTaskReadsArchivedInputs(t *testing.T) {
	k := startKeyedMaster(t)
	m := k.testMaster
	shop := k.dialWithTokenCert(k.createToken("shop", "submit"))
	worker := k.dialWithTokenCert(k.createToken("worker", "work:load"))
	archiveDead(t, m, "bare", false)
	var inputs []uint64
	for i, submitter := range []*testMaster{shop, m, shop, shop} {
		inputs = append(inputs, submit(t, submitter, &v1.TaskSpec{Queue: []string{"own", "foreign", "bare", "deleted"}[i], Payload: []byte("in")}))
	}
	id := submit(t, shop, &v1.TaskSpec{Queue: "load", After: inputs})
	mustKill(t, m, id)
	for i, queue := range []string{"own", "foreign", "bare", "deleted"} {
		finishWithDocument(t, m, queue)
		evictAll(t, m, queue, inputs[i])
	}
	if _, err := m.DeleteTask(t.Context(), &v1.DeleteTaskRequest{Id: inputs[3]}); err != nil {
		t.Fatal(err)
	}
	if _, err := m.RetryTask(t.Context(), &v1.RetryTaskRequest{Id: id}); err != nil {
		t.Fatal(err)
	}
	resp, err := worker.ListInputs(blobAwareContext(t), &v1.ListInputsRequest{Id: id})
	var got []string
	for _, in := range resp.GetInputs() {
		got = append(got, in.GetUnavailable()+string(in.GetPayload()))
	}
	if want := []string{"in", "forbidden", "deleted", "deleted"}; !slices.Equal(got, want) {
		t.Errorf("the inputs are %v, want %v: %v", got, want, err)
	}
	if got, err := download(t, worker, id, inputs[0], "result"); !bytes.Equal(got, largeDocument) {
		t.Errorf("got %d bytes of the large result: %v", len(got), err)
	}
	if got, err := download(t, worker, id, inputs[1], "result"); err == nil {
		t.Errorf("got %d bytes of a forbidden result", len(got))
	}
}

func TestRetriedWorkflowReadsOmittedResultsOfArchivedChildren(t *testing.T) {
	const children = 24 // their results exceed what a history copies
	result := string(largeDocument[:60_000])
	for name, retry := range everyRetry {
		t.Run(name, func(t *testing.T) {
			m := startMaster(t)
			id := submit(t, m, &v1.TaskSpec{Queue: "flows"})
			suspend := new(v1.Suspend)
			for i := range children {
				suspend.Start = append(suspend.Start, &v1.Park{Name: fmt.Sprint(i), Kind: v1.StepKind_STEP_CALL, Call: &v1.TaskSpec{Queue: "parts"}})
			}
			failAttempt(t, m, "flows", startAttempt(t, m, "flows", 1), &v1.Failure{Suspend: suspend})
			for i := range uint64(children) {
				a := startAttempt(t, m, "parts", i+1)
				complete(t, m, "parts", a.GetTask(), a.GetFence(), result)
			}
			failAttempt(t, m, "flows", startAttempt(t, m, "flows", 2), &v1.Failure{Error: "broken", Permanent: true})
			last := id + children
			evictAll(t, m, "parts", last)

			if resp, err := m.RetryDead(t.Context(), &v1.RetryDeadRequest{ValidateOnly: true}); resp.GetCount() != 1 {
				t.Errorf("the preview is %v, %v, want one task", resp, err)
			}
			if count, err := retry(t.Context(), m, "flows", id); count != 1 || err != nil {
				t.Fatalf("got %d, %v, want one retried task", count, err)
			}
			if a := startAttempt(t, m, "flows", 3); !a.GetSteps()[children-1].GetOmitted() {
				t.Fatal("the last result is not omitted")
			}
			resp, err := m.ListInputs(t.Context(), &v1.ListInputsRequest{Id: id, Children: []uint64{last}})
			if err != nil || string(resp.GetInputs()[0].GetResult()) != result {
				t.Error(invariant.Violation("S53", "the replay does not get the result: %v", err))
			}
			if _, err := m.DeleteTask(t.Context(), &v1.DeleteTaskRequest{Id: last}); err == nil {
				t.Error(invariant.Violation("S53", "the result was deleted during the replay"))
			}
		})
	}
}

// beforeFirstRetry runs change after a call has read the records for the retry of a task, and before
// it proposes that retry.
func beforeFirstRetry(t *testing.T, id uint64, change func()) {
	var once sync.Once
	rpc.SetBeforeRetryProposal(t, func(task uint64) {
		if task == id {
			once.Do(change)
		}
	})
}

func TestDependentIsRetriedAlthoughItsParentIsEvictedMeanwhile(t *testing.T) {
	m := startMaster(t)
	evictAll(t, m, "load")
	parent := submit(t, m, &v1.TaskSpec{Queue: "extract"})
	dependent := submit(t, m, &v1.TaskSpec{Queue: "load", After: []uint64{parent}})
	mustKill(t, m, parent)
	evictAll(t, m, "load", dependent)
	beforeFirstRetry(t, dependent, func() {
		finishWithDocument(t, m, "extract")
		evictAll(t, m, "extract", parent)
	})
	if _, err := m.RetryDead(t.Context(), &v1.RetryDeadRequest{}); err != nil {
		t.Fatal(err)
	}
	if got := mustGetTask(t, m, dependent).GetState(); got != v1.TaskState_READY {
		t.Errorf("the dependent is %v", got)
	}
}

func TestTaskThatIsEvictedDuringItsRetryIsRetriedOnce(t *testing.T) {
	m := startMaster(t)
	id := submitKilled(t, m, &v1.TaskSpec{Queue: "mail"})
	beforeFirstRetry(t, id, func() { evictAll(t, m, "mail", id) })
	call := &v1.Call{ClientId: bytes.Repeat([]byte{1}, 16), Seq: 5, AckedBelow: 5}
	if _, err := m.RetryTask(t.Context(), &v1.RetryTaskRequest{Id: id, Call: call}); err != nil {
		t.Fatal(err)
	}
	call.Repeat = true
	for _, diesAgain := range []bool{false, true} {
		if diesAgain {
			mustKill(t, m, id)
		}
		resp, err := m.RetryTask(t.Context(), &v1.RetryTaskRequest{Id: id, Call: call})
		if resp.GetTask().GetGeneration() != 2 || err != nil {
			t.Error(invariant.Violation("S3", "the repeated call got %v, %v", resp, err))
		}
	}
}

func TestRepeatOfInterruptedRetryBringsBackArchivedDependents(t *testing.T) {
	for name, retry := range everyRetry {
		t.Run(name, func(t *testing.T) {
			m := startMaster(t)
			parent := submit(t, m, &v1.TaskSpec{Queue: "extract"})
			kept := submit(t, m, &v1.TaskSpec{Queue: "kept", After: []uint64{parent}})
			first := submit(t, m, &v1.TaskSpec{Queue: "load", After: []uint64{parent}})
			second := submit(t, m, &v1.TaskSpec{Queue: "load", After: []uint64{kept}})
			mustKill(t, m, parent)
			evictAll(t, m, "load", first, second)

			// The interrupted call has proposed only its first command. The parent then leaves the state.
			interrupted := &fsmpb.Command{Kind: &fsmpb.Command_RetryDead{RetryDead: &fsmpb.RetryDead{Dependents: true}}}
			if _, _, err := m.node.Propose(t.Context(), interrupted); err != nil {
				t.Fatal(err)
			}
			finishWithDocument(t, m, "extract")
			finishWithDocument(t, m, "kept")
			evictAll(t, m, "extract", parent)

			if _, err := retry(t.Context(), m, "extract", parent); err != nil && errorReason(err) != reason.NotTerminal {
				t.Fatal(err)
			}
			if left := listIDs(t, m, "state=CANCELLED"); len(left) > 0 {
				t.Errorf("the dependents %v are still cancelled", left)
			}
		})
	}
}

func TestRetryWarnsOfArchivedDependentThatStaysCancelled(t *testing.T) {
	for _, hasPayload := range []bool{false, true} {
		m := startMaster(t)
		archiveDead(t, m, "load", hasPayload)
		parent := submit(t, m, &v1.TaskSpec{Queue: "extract"})
		other := submit(t, m, &v1.TaskSpec{Queue: "extract"})
		dependent := submit(t, m, &v1.TaskSpec{Queue: "load", Payload: []byte("rows"), After: []uint64{parent}})
		blocked := submit(t, m, &v1.TaskSpec{Queue: "report", After: []uint64{parent, other}})
		mustKill(t, m, parent)
		mustKill(t, m, other)
		evictAll(t, m, "load", dependent)
		evictAll(t, m, "report", blocked)

		resp, err := m.RetryTask(t.Context(), &v1.RetryTaskRequest{Id: parent})
		warning := strings.Join(resp.GetWarnings(), "\n")
		if err != nil || (hasPayload && warning != "") || (!hasPayload && !strings.Contains(warning, fmt.Sprintf("task %d, stays cancelled", dependent))) {
			t.Errorf("with payload %v: got the warning %q, %v", hasPayload, warning, err)
		}
	}
}
