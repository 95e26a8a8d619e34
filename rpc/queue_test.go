package rpc_test

import (
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func deleteQueue(t *testing.T, m *testMaster, name string, records bool) (*taskraftv1.DeleteQueueResponse, error) {
	return m.DeleteQueue(t.Context(), &taskraftv1.DeleteQueueRequest{Name: name, Records: records})
}

func TestDeleteQueue(t *testing.T) {
	m := startMaster(t)
	_, err := deleteQueue(t, m, "q", false)
	wantStatus(t, err, codes.NotFound, reason.QueueNotFound, "")
	_, err = deleteQueue(t, m, "../q", false)
	wantStatus(t, err, codes.InvalidArgument, reason.InvalidField, "name")
	id := submit(t, m, &taskraftv1.TaskSpec{Queue: "q"})
	_, err = deleteQueue(t, m, "q", true)
	wantStatus(t, err, codes.FailedPrecondition, reason.QueueInUse, "")
	complete(t, m, "w", id, pullTask(t, m, "w", 1, "q").GetFence(), "")
	schedules := taskraftv1.NewScheduleServiceClient(m.conn)
	if _, err := schedules.CreateSchedule(t.Context(), newScheduleRequest("s", "@daily")); err != nil {
		t.Fatal(err)
	}
	_, err = deleteQueue(t, m, "q", true)
	wantStatus(t, err, codes.FailedPrecondition, reason.QueueInUse, "")
	if _, err := schedules.DeleteSchedule(t.Context(), &taskraftv1.DeleteScheduleRequest{Name: "s"}); err != nil {
		t.Fatal(err)
	}
	_, err = deleteQueue(t, m, "q", false)
	wantStatus(t, err, codes.FailedPrecondition, reason.QueueInUse, "")
	if got, err := deleteQueue(t, m, "q", true); err != nil || got.GetRecords() != 1 {
		t.Errorf("got %v, %v, want one record deleted", got, err)
	}
}

// A queue reports which of its limits removed records, and a wait for a removed task still returns
// its result.
func TestTrimmedTaskIsCountedAndCanBeAwaited(t *testing.T) {
	m := startMaster(t)
	none := uint64(0)
	if _, err := m.UpdateQueue(t.Context(), &taskraftv1.UpdateQueueRequest{Name: "q", Settings: &taskraftv1.QueueSettings{RetainCount: &none}}); err != nil {
		t.Fatal(err)
	}
	id := submit(t, m, &taskraftv1.TaskSpec{Queue: "q"})
	complete(t, m, "w", id, pullTask(t, m, "w", 1, "q").GetFence(), "done")
	got, err := m.GetQueue(t.Context(), &taskraftv1.GetQueueRequest{Name: "q"})
	if q := got.GetQueue(); err != nil || q.GetTrimmedTotal() != 1 || q.GetTrimmedByCount() != 1 {
		t.Errorf("got %v, %v", got, err)
	}
	w, err := m.WaitTask(t.Context(), &taskraftv1.WaitTaskRequest{Id: id, Timeout: durationpb.New(time.Second)})
	if err != nil || string(w.GetTask().GetResult()) != "done" {
		t.Errorf("got %v, %v", w, err)
	}
}
