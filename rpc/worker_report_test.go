package rpc_test

import (
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// A polling worker sends every kind of report in one call, repeats the call as after a lost
// response, and then says goodbye while it still holds a task.
func TestReportTasks(t *testing.T) {
	m := startMaster(t)
	var got []*taskraftv1.Assignment
	var held []uint64
	for i := range 5 {
		submit(t, m, &taskraftv1.TaskSpec{Queue: "q"})
		got = append(got, pullTask(t, m, "w1", uint64(i+1), "q", held...))
		held = append(held, got[i].GetFence())
	}
	report := &taskraftv1.ReportTasksRequest{
		WorkerId: "w1", BootId: "w1-boot",
		Completions: []*taskraftv1.Completion{
			{Task: got[0].GetTask(), Fence: held[0], Result: []byte("a")},
			{Task: got[1].GetTask(), Fence: held[1] + 100},
			{Task: got[1].GetTask(), Fence: held[1], FollowUp: []*taskraftv1.TaskSpec{{Queue: "NO QUEUE"}}},
		},
		Failures: []*taskraftv1.Failure{{Task: got[2].GetTask(), Fence: held[2], Error: "no", Permanent: true}},
		Releases: []*taskraftv1.Handback{{Task: got[3].GetTask(), Fence: held[3]}},
	}
	for _, want := range [][]taskraftv1.Outcome{
		{taskraftv1.Outcome_ACCEPTED, taskraftv1.Outcome_UNKNOWN_TASK, taskraftv1.Outcome_ACCEPTED, taskraftv1.Outcome_ACCEPTED, taskraftv1.Outcome_ACCEPTED},
		{taskraftv1.Outcome_DUPLICATE, taskraftv1.Outcome_UNKNOWN_TASK, taskraftv1.Outcome_DUPLICATE, taskraftv1.Outcome_DUPLICATE, taskraftv1.Outcome_DUPLICATE},
	} {
		resp, err := m.ReportTasks(t.Context(), report)
		if err != nil {
			t.Fatal(err)
		}
		for i, o := range resp.GetOutcomes() {
			if o.GetOutcome() != want[i] {
				t.Errorf("report %d: got %v, want %v", i, o, want[i])
			}
		}
		if len(resp.GetOutcomes()) != len(want) {
			t.Errorf("got %d outcomes, want %d", len(resp.GetOutcomes()), len(want))
		}
	}
	for i, want := range []taskraftv1.TaskState{
		taskraftv1.TaskState_SUCCEEDED, taskraftv1.TaskState_DEAD, taskraftv1.TaskState_DEAD, taskraftv1.TaskState_READY, taskraftv1.TaskState_RUNNING,
	} {
		if s := taskState(t, m, got[i].GetTask()); s != want {
			t.Errorf("task %d is %v, want %v", i, s, want)
		}
	}
	for range 2 {
		if _, err := m.ReportTasks(t.Context(), &taskraftv1.ReportTasksRequest{WorkerId: "w1", BootId: "w1-boot", Goodbye: true}); err != nil {
			t.Fatal(err)
		}
	}
	if s := taskState(t, m, got[4].GetTask()); s != taskraftv1.TaskState_READY {
		t.Errorf("after the goodbye the task that it held is %v", s)
	}
	for _, a := range got[3:] {
		resp, err := m.GetTask(t.Context(), &taskraftv1.GetTaskRequest{Id: a.GetTask()})
		if err != nil || resp.GetTask().GetFailures() != 0 || resp.GetTask().GetCrashes() != 0 {
			t.Errorf("a hand-back or a goodbye counts against the task: %v, %v", resp.GetTask(), err)
		}
	}
	_, err := m.ReportTasks(t.Context(), &taskraftv1.ReportTasksRequest{WorkerId: "w1"})
	wantStatus(t, err, codes.InvalidArgument, reason.InvalidField, "boot_id")
}

func taskState(t *testing.T, m *testMaster, id uint64) taskraftv1.TaskState {
	t.Helper()
	resp, err := m.GetTask(t.Context(), &taskraftv1.GetTaskRequest{Id: id})
	if err != nil {
		t.Fatal(err)
	}
	return resp.GetTask().GetState()
}
