package timeline

import (
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// TaskFromEvents reconstructs a finished task, whose record has been removed, from its events. It
// returns nil if the submit is no longer retained, or if the events do not show the task finishing.
// To get the events, call [EventReader.Read] with a task that has only an id.
func TaskFromEvents(id uint64, events []*taskraftv1.Event) *taskraftv1.Task {
	var t *taskraftv1.Task
	for _, e := range events {
		if e.GetTask() != id {
			continue
		}
		if e.GetType() == "created" {
			t = &taskraftv1.Task{Id: id, Spec: &taskraftv1.TaskSpec{}, SubmitTime: e.GetTime(), EligibleTime: e.GetTime()}
		}
		if t == nil {
			return nil
		}
		t.Generation = e.GetGeneration()
		t.State = e.GetState()
		t.Attempts = e.GetAttempt()
		t.Batch = e.GetBatch()
		t.Schedule = e.GetSchedule()
		t.Spec.Queue, t.Spec.Kind = e.GetQueue(), e.GetKind()
		switch e.GetType() {
		case "completed", "dead", "cancelled", "expired":
			t.FinishTime = timestamppb.New(e.GetTime().AsTime())
			t.Reason = e.GetReason()
			t.Error = e.GetError()
		case "retried":
			t.FinishTime = nil
			t.Reason = ""
			t.Error = ""
		}
	}
	if t.GetFinishTime() == nil {
		return nil
	}
	return t
}
