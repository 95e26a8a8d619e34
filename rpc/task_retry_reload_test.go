package rpc_test

import (
	"bytes"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/rpc/reason"
	v1 "github.com/taskraft/taskraft/rpc/taskraftv1"
)

func mustGetTask(t *testing.T, m *testMaster, id uint64) *v1.Task {
	t.Helper()
	resp, err := m.GetTask(blobAwareContext(t), &v1.GetTaskRequest{Id: id})
	if err != nil {
		t.Fatal(err)
	}
	return resp.GetTask()
}

// startAttempt starts the next task of a queue, on a worker that has the queue's name as its id.
func startAttempt(t *testing.T, m *testMaster, queue string, seq uint64) *v1.Assignment {
	t.Helper()
	resp, err := m.RequestTask(blobAwareContext(t), &v1.RequestTaskRequest{
		WorkerId: queue, BootId: queue + "-boot", Queues: []*v1.QueueWeight{{Queue: queue}}, Slots: 4, Max: 1, PollSeq: seq, Steps: true,
	})
	if err != nil || len(resp.GetAssignments()) != 1 {
		t.Fatalf("poll %d of %s: %v, %v", seq, queue, resp, err)
	}
	return resp.GetAssignments()[0]
}

func failAttempt(t *testing.T, m *testMaster, queue string, a *v1.Assignment, f *v1.Failure) {
	t.Helper()
	f.Task, f.Fence = a.GetTask(), a.GetFence()
	if resp, err := m.FailTask(t.Context(), &v1.FailTaskRequest{WorkerId: queue, BootId: queue + "-boot", Failure: f}); resp.GetOutcome() != v1.Outcome_ACCEPTED {
		t.Fatalf("fail task %d: %v, %v", f.Task, resp, err)
	}
}

func TestArchivedWorkflowResumesWithStepsAndBlobs(t *testing.T) {
	k := startKeyedMaster(t)
	m, operator := k.testMaster, k.dialWithTokenCert(k.createToken("operator", "operate:flows", "submit:own"))
	archiveDead(t, m, "flows", true)
	large := bytes.Repeat(largeDocument, 2)
	payload := mustUpload(t, m, &v1.Upload{}, large)
	id := submit(t, m, &v1.TaskSpec{Queue: "flows", PayloadBlob: payload})
	a := startAttempt(t, m, "flows", 1)
	steps := []*v1.StepDone{{Name: "large", ResultBlob: mustUpload(t, m, &v1.Upload{Task: id, Fence: a.Fence}, largeDocument)}}
	for i := range 12 { // more than fits into the command
		steps = append(steps, &v1.StepDone{Name: fmt.Sprint(i), Result: largeDocument[:50_000]})
	}
	for _, step := range steps {
		step.Task, step.Fence = id, a.Fence
	}
	if _, err := m.RecordSteps(t.Context(), &v1.RecordStepsRequest{WorkerId: "flows", BootId: "flows-boot", Steps: steps}); err != nil {
		t.Fatal(err)
	}
	failAttempt(t, m, "flows", a, &v1.Failure{Error: "first", Permanent: true})

	if _, err := m.RetryTask(t.Context(), &v1.RetryTaskRequest{Id: id, FromStep: "unknown"}); errorReason(err) != reason.StepNotFound || !mustGetTask(t, m, id).GetArchived() {
		t.Errorf("a rejected retry has loaded the task: %v", err)
	}
	var accepted atomic.Int32
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			if _, err := operator.RetryTask(t.Context(), &v1.RetryTaskRequest{Id: id}); err == nil {
				accepted.Add(1)
			} else if errorReason(err) != reason.NotTerminal {
				t.Errorf("a concurrent retry: %v", err)
			}
		})
	}
	wg.Wait()
	if got := mustGetTask(t, m, id); accepted.Load() != 1 || got.GetGeneration() != 2 || got.GetArchived() || len(got.GetSteps()) != len(steps) {
		t.Fatal(invariant.Violation("S54", "%d retries were accepted: generation %d has %d steps", accepted.Load(), got.GetGeneration(), len(got.GetSteps())))
	}
	if _, err := operator.SubmitTask(t.Context(), &v1.SubmitTaskRequest{Task: &v1.TaskSpec{Queue: "own", PayloadBlob: payload}}); errorReason(err) != reason.NoBlob {
		t.Errorf("the retry has given its caller the payload: %v", err)
	}
	if ids := listIDs(t, m, "state=DEAD"); len(ids) > 0 {
		t.Errorf("the earlier generation is still listed: %v", ids)
	}

	failAttempt(t, m, "flows", startAttempt(t, m, "flows", 2), &v1.Failure{Error: "second", Permanent: true})
	if got := mustGetTask(t, m, id); !got.GetArchived() || got.GetError() != "second" || len(listIDs(t, m, "")) != 1 {
		t.Errorf("archived again: generation %d, %q", got.GetGeneration(), got.GetError())
	}
	for ref, want := range map[string][]byte{payload: large, steps[0].ResultBlob: largeDocument} {
		if got, err := download(t, m, id, 0, ref); !bytes.Equal(got, want) {
			t.Errorf("got %d bytes, want %d: %v", len(got), len(want), err)
		}
	}
}

// A retry from a step does not load that step's blob, so the blob needs no room in the queue.
func TestDiscardedBlobsOfArchivedTaskNeedNoRoom(t *testing.T) {
	m := startMaster(t)
	archiveDead(t, m, "flows", true)
	id := submit(t, m, &v1.TaskSpec{Queue: "flows"})
	a := startAttempt(t, m, "flows", 1)
	blob := mustUpload(t, m, &v1.Upload{Task: id, Fence: a.Fence}, largeDocument)
	steps := []*v1.StepDone{{Task: id, Fence: a.Fence, Name: "large", ResultBlob: blob}}
	if _, err := m.RecordSteps(t.Context(), &v1.RecordStepsRequest{WorkerId: "flows", BootId: "flows-boot", Steps: steps}); err != nil {
		t.Fatal(err)
	}
	failAttempt(t, m, "flows", a, &v1.Failure{Error: "broken", Permanent: true})

	settings := &v1.QueueSettings{MaxBytes: new(uint64(len(largeDocument) / 2))}
	if _, err := m.UpdateQueue(t.Context(), &v1.UpdateQueueRequest{Name: "flows", Settings: settings}); err != nil {
		t.Fatal(err)
	}
	if _, err := m.RetryTask(t.Context(), &v1.RetryTaskRequest{Id: id}); errorReason(err) != reason.QueueFull {
		t.Errorf("a retry that keeps the blob: got %v, want QUEUE_FULL", err)
	}
	if _, err := m.RetryTask(t.Context(), &v1.RetryTaskRequest{Id: id, FromStep: "large"}); err != nil {
		t.Errorf("a retry that discards the blob: %v", err)
	}
}

func TestRetryOfArchivedWorkflowNeedsFailedChild(t *testing.T) {
	for _, payloads := range []bool{true, false} {
		m := startMaster(t)
		archiveDead(t, m, "flows", true)
		archiveDead(t, m, "parts", payloads)
		id := submit(t, m, &v1.TaskSpec{Queue: "flows"})
		call := &v1.Park{Name: "part", Kind: v1.StepKind_STEP_CALL, Call: &v1.TaskSpec{Queue: "parts"}}
		failAttempt(t, m, "flows", startAttempt(t, m, "flows", 1), &v1.Failure{Suspend: &v1.Suspend{Start: []*v1.Park{call}}})
		failAttempt(t, m, "parts", startAttempt(t, m, "parts", 1), &v1.Failure{Error: "broken", Permanent: true})
		failAttempt(t, m, "flows", startAttempt(t, m, "flows", 2), &v1.Failure{Error: "broken", Permanent: true})
		for len(listIDs(t, m, "archived=false")) > 0 {
			runtime.Gosched() // until a tick has archived the child
		}
		_, err := m.RetryTask(t.Context(), &v1.RetryTaskRequest{Id: id})
		if payloads {
			startAttempt(t, m, "flows", 3)
			if child := startAttempt(t, m, "parts", 2); err != nil || child.GetTask() != id+1 {
				t.Errorf("task %d has started, want the child: %v", child.GetTask(), err)
			}
			continue
		}
		if errorReason(err) != reason.NotChangeable || !strings.Contains(err.Error(), fmt.Sprint("child task ", id+1)) {
			t.Errorf("without the child: %v", err)
		}
		if _, err := m.RetryTask(t.Context(), &v1.RetryTaskRequest{Id: id, FromStep: "part"}); err != nil || !slices.Equal(listIDs(t, m, "state=READY"), []uint64{id}) {
			t.Errorf("from the call: %v", err)
		}
	}
}

func TestArchivedLoopResumesFromLatestRestart(t *testing.T) {
	m := startMaster(t)
	archiveDead(t, m, "loops", true)
	id := submit(t, m, &v1.TaskSpec{Queue: "loops", Payload: []byte("1")})
	failAttempt(t, m, "loops", startAttempt(t, m, "loops", 1), &v1.Failure{Restart: &v1.Restart{Payload: []byte("2")}})
	failAttempt(t, m, "loops", startAttempt(t, m, "loops", 2), &v1.Failure{Error: "broken", Permanent: true})
	if _, err := m.RetryTask(t.Context(), &v1.RetryTaskRequest{Id: id}); err != nil {
		t.Fatal(err)
	}
	if a := startAttempt(t, m, "loops", 3); string(a.GetPayload()) != "2" {
		t.Error(invariant.Violation("S25", "it continues with %q", a.GetPayload()))
	}
}
