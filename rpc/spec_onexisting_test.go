package rpc_test

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// replacingSpec returns a task that replaces the existing task with its unique key.
func replacingSpec(queue, payload string) *spec {
	return &spec{
		Queue: queue, UniqueKey: "reindex", OnExisting: taskraftv1.OnExisting_ON_EXISTING_REPLACE, Payload: []byte(payload),
		Start: &taskraftv1.TaskSpec_Delay{Delay: durationpb.New(time.Hour)}, AtLatest: durationpb.New(time.Hour),
	}
}

// A submit reports whether it has replaced a task, and is rejected where replacing is not allowed.
func TestReplace(t *testing.T) {
	m := startMaster(t)
	id := submit(t, m, replacingSpec("", "one"))
	one, err := m.SubmitTask(t.Context(), &taskraftv1.SubmitTaskRequest{Task: replacingSpec("", "two")})
	if err != nil || one.GetId() != id || !one.GetExisting() || !one.GetReplaced() {
		t.Errorf("got %v (%v), want task %d replaced", one, err, id)
	}
	kept := &spec{UniqueKey: "reindex", OnExisting: taskraftv1.OnExisting_ON_EXISTING_KEEP}
	many, err := m.SubmitTasks(t.Context(), &taskraftv1.SubmitTasksRequest{Tasks: []*spec{{}, replacingSpec("", "three"), kept}})
	if err != nil || !slices.Equal(many.GetExisting(), []bool{false, true, true}) || !slices.Equal(many.GetReplaced(), []bool{false, true, false}) {
		t.Errorf("got %v (%v), want the second replaced and the third kept", many, err)
	}
	got, err := m.GetTask(t.Context(), &taskraftv1.GetTaskRequest{Id: id})
	if err != nil || string(got.GetTask().GetSpec().GetPayload()) != "three" {
		t.Errorf("the task is %v (%v), want the payload three", got, err)
	}

	if other := submit(t, m, replacingSpec("other", "four")); other == id {
		t.Errorf("a submit to another queue has replaced task %d", id)
	}
	stream, err := taskraftv1.NewBatchServiceClient(m.conn).SubmitBatch(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	_ = stream.Send(&taskraftv1.SubmitBatchRequest{Tasks: []*spec{replacingSpec("", "five")}}) // CloseAndRecv returns the error
	_, err = stream.CloseAndRecv()
	wantStatus(t, err, codes.InvalidArgument, reason.InvalidField, "tasks[0].on_existing")
	_, err = taskraftv1.NewScheduleServiceClient(m.conn).CreateSchedule(t.Context(), &taskraftv1.CreateScheduleRequest{
		Name: "s", Spec: &taskraftv1.ScheduleSpec{Cron: "@daily", Task: replacingSpec("", "six")},
	})
	wantStatus(t, err, codes.InvalidArgument, reason.InvalidField, "spec.task.on_existing")
}
