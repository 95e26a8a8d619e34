package rpc_test

import (
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// A retry with dependents restores the tasks that were cancelled with the task, and they wait for
// their dependencies again.
func TestRetryWithDependents(t *testing.T) {
	m := startMaster(t)
	once := int32(1)
	resp, err := m.SubmitTasks(t.Context(), &taskraftv1.SubmitTasksRequest{Tasks: []*spec{
		{Queue: "q", MaxAttempts: &once}, {Queue: "q", AfterItems: []uint32{0}}, {Queue: "q", AfterItems: []uint32{1}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	first, last := resp.GetIds()[0], resp.GetIds()[2]
	a := pullTask(t, m, "w", 1, "q")
	if _, err := m.FailTask(t.Context(), &taskraftv1.FailTaskRequest{
		WorkerId: "w", BootId: "w-boot", Failure: &taskraftv1.Failure{Task: a.GetTask(), Fence: a.GetFence(), Error: "no"},
	}); err != nil {
		t.Fatal(err)
	}
	_, err = m.RetryTask(t.Context(), &taskraftv1.RetryTaskRequest{Id: last})
	wantStatus(t, err, codes.FailedPrecondition, reason.ParentFailed, "")
	if _, err := m.RetryTask(t.Context(), &taskraftv1.RetryTaskRequest{Id: first}); err != nil {
		t.Fatal(err)
	}
	got, err := m.GetTask(t.Context(), &taskraftv1.GetTaskRequest{Id: last})
	if err != nil || got.GetTask().GetState() != taskraftv1.TaskState_SCHEDULED || got.GetTask().GetWaitsFor() != 1 {
		t.Errorf("the last step is %v, %v, want one that waits for its parent", got, err)
	}
}
