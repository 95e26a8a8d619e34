package rpc_test

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// pullSteps polls for one task as a worker that supports steps.
func pullSteps(t *testing.T, m *testMaster, seq uint64, held ...uint64) *taskraftv1.Assignment {
	t.Helper()
	resp, err := m.RequestTask(t.Context(), &taskraftv1.RequestTaskRequest{
		WorkerId: "w1", BootId: "b", Queues: []*taskraftv1.QueueWeight{{Queue: "default"}}, Slots: 4, Max: 1, PollSeq: seq,
		Wait: durationpb.New(20 * time.Second), Held: held, Steps: true,
	})
	if err != nil || len(resp.GetAssignments()) != 1 {
		t.Fatalf("poll %d: %v, %v", seq, resp, err)
	}
	return resp.GetAssignments()[0]
}

// A polling worker records a step, waits for a signal and calls another task. Each attempt receives
// the steps of the earlier attempts.
func TestPollingWorkerRunsWorkflow(t *testing.T) {
	m := startMaster(t)
	id := submit(t, m, &spec{Kind: "order"})
	a := pullSteps(t, m, 1)
	if len(a.GetSteps()) != 0 {
		t.Errorf("a new task has steps: %v", a)
	}
	record := func(a *taskraftv1.Assignment, name string) taskraftv1.StepOutcome {
		t.Helper()
		resp, err := m.RecordSteps(t.Context(), &taskraftv1.RecordStepsRequest{WorkerId: "w1", BootId: "b", Steps: []*taskraftv1.StepDone{
			{Task: a.GetTask(), Fence: a.GetFence(), Name: name, Result: []byte("1"), ContentType: "application/json"},
		}})
		if err != nil {
			t.Fatal(err)
		}
		return resp.GetOutcomes()[0]
	}
	park := func(a *taskraftv1.Assignment, p *taskraftv1.Park) taskraftv1.Outcome {
		t.Helper()
		resp, err := m.FailTask(t.Context(), &taskraftv1.FailTaskRequest{
			WorkerId: "w1", BootId: "b", Failure: &taskraftv1.Failure{Task: a.GetTask(), Fence: a.GetFence(), Park: p},
		})
		if err != nil {
			t.Fatal(err)
		}
		return resp.GetOutcome()
	}
	if o := record(a, "pay"); o != taskraftv1.StepOutcome_STEP_RECORDED {
		t.Errorf("step: %v", o)
	}
	for _, want := range []taskraftv1.Outcome{taskraftv1.Outcome_ACCEPTED, taskraftv1.Outcome_DUPLICATE} {
		if o := park(a, &taskraftv1.Park{Kind: taskraftv1.StepKind_STEP_SIGNAL, Name: "approve"}); o != want {
			t.Errorf("park: %v, want %v", o, want)
		}
	}
	if o := record(a, "late"); o != taskraftv1.StepOutcome_STEP_VOID {
		t.Errorf("a step of an attempt that has ended: %v", o)
	}
	list, err := m.ListTasks(t.Context(), &taskraftv1.ListTasksRequest{Filter: "waits_for=approve"})
	if err != nil || len(list.GetTasks()) != 1 || list.GetTasks()[0].GetId() != id || list.GetTasks()[0].GetSteps()[0].GetResult() != nil {
		t.Errorf("who waits for an approval: %v, %v", list, err)
	}
	if _, err := m.SignalTask(t.Context(), &taskraftv1.SignalTaskRequest{Id: id, Name: "approve", Payload: []byte(`"ada"`)}); err != nil {
		t.Fatal(err)
	}
	b := pullSteps(t, m, 2)
	if s := b.GetSteps(); len(s) != 2 || s[0].GetName() != "pay" || string(s[0].GetResult()) != "1" || string(s[1].GetResult()) != `"ada"` {
		t.Errorf("the next attempt gets %v", s)
	}
	if o := park(b, &taskraftv1.Park{Kind: taskraftv1.StepKind_STEP_CALL, Name: "render", Call: &taskraftv1.TaskSpec{Kind: "pdf"}}); o != taskraftv1.Outcome_ACCEPTED {
		t.Errorf("call: %v", o)
	}
	c := pullSteps(t, m, 3)
	if c.GetKind() != "pdf" {
		t.Fatalf("got %v, want the task that was called", c)
	}
	if o := completeAssignment(t, m, c, "a page"); o != taskraftv1.Outcome_ACCEPTED {
		t.Errorf("complete what was called: %v", o)
	}
	d := pullSteps(t, m, 4)
	if s := d.GetSteps(); d.GetTask() != id || len(s) != 3 || string(s[2].GetResult()) != "a page" || s[2].GetTask() != c.GetTask() {
		t.Errorf("after the call: %v", d)
	}
	if o := completeAssignment(t, m, d, ""); o != taskraftv1.Outcome_ACCEPTED {
		t.Errorf("complete: %v", o)
	}
	_, err = m.SignalTask(t.Context(), &taskraftv1.SignalTaskRequest{Id: id, Name: "more"})
	wantStatus(t, err, codes.FailedPrecondition, reason.TaskEnded, "")
}

func completeAssignment(t *testing.T, m *testMaster, a *taskraftv1.Assignment, result string) taskraftv1.Outcome {
	t.Helper()
	resp, err := m.CompleteTask(t.Context(), &taskraftv1.CompleteTaskRequest{
		WorkerId: "w1", BootId: "b", Completion: &taskraftv1.Completion{Task: a.GetTask(), Fence: a.GetFence(), Result: []byte(result)},
	})
	if err != nil {
		t.Fatal(err)
	}
	return resp.GetOutcome()
}

// An invalid step, wait or signal is rejected with the name of its field, or fails the attempt.
func TestBadSteps(t *testing.T) {
	m := startMaster(t)
	id := submit(t, m, &spec{})
	a := pullSteps(t, m, 1)
	for _, c := range []struct {
		park  *taskraftv1.Park
		field string
	}{
		{&taskraftv1.Park{Kind: taskraftv1.StepKind_STEP_SLEEP}, "failure.park.name"},
		{&taskraftv1.Park{Name: "x"}, "failure.park.kind"},
		{&taskraftv1.Park{Kind: taskraftv1.StepKind_STEP_RUN, Name: "x"}, "failure.park.kind"},
		{&taskraftv1.Park{Kind: taskraftv1.StepKind_STEP_CALL, Name: "x"}, "failure.park.call"},
		{&taskraftv1.Park{Kind: taskraftv1.StepKind_STEP_SLEEP, Name: "x", Call: &taskraftv1.TaskSpec{}}, "failure.park.call"},
		{&taskraftv1.Park{Kind: taskraftv1.StepKind_STEP_SLEEP, Name: "x", Patience: durationpb.New(-time.Second)}, "failure.park.patience"},
	} {
		_, err := m.FailTask(t.Context(), &taskraftv1.FailTaskRequest{
			WorkerId: "w1", BootId: "b", Failure: &taskraftv1.Failure{Task: id, Fence: a.GetFence(), Park: c.park},
		})
		wantStatus(t, err, codes.InvalidArgument, reason.InvalidField, c.field)
	}
	for _, s := range []*taskraftv1.StepDone{{}, {Name: strings.Repeat("x", 129)}, {Name: "x", Result: make([]byte, 64<<10+1)}} {
		_, err := m.RecordSteps(t.Context(), &taskraftv1.RecordStepsRequest{WorkerId: "w1", BootId: "b", Steps: []*taskraftv1.StepDone{s}})
		wantStatus(t, err, codes.InvalidArgument, reason.InvalidField, "")
	}
	_, err := m.SignalTask(t.Context(), &taskraftv1.SignalTaskRequest{Id: id})
	wantStatus(t, err, codes.InvalidArgument, reason.InvalidField, "name")
	_, err = m.SignalTask(t.Context(), &taskraftv1.SignalTaskRequest{Id: 99, Name: "x"})
	wantStatus(t, err, codes.NotFound, reason.TaskNotFound, "")
	resp, err := m.FailTask(t.Context(), &taskraftv1.FailTaskRequest{
		WorkerId: "w1", BootId: "b", Failure: &taskraftv1.Failure{Task: id, Fence: a.GetFence(), Park: &taskraftv1.Park{
			Kind: taskraftv1.StepKind_STEP_CALL, Name: "x", Call: &taskraftv1.TaskSpec{Queue: "NO QUEUE"},
		}},
	})
	if err != nil || resp.GetOutcome() != taskraftv1.Outcome_ACCEPTED || taskState(t, m, id) != taskraftv1.TaskState_DEAD {
		t.Errorf("a call that is no task: %v, %v, the task is %v", resp, err, taskState(t, m, id))
	}
}
