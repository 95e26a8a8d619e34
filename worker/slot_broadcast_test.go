package worker

import (
	"context"
	"testing"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestBroadcastRunsWhenAllSlotsAreBusy(t *testing.T) {
	ms := newFakeMasters(t, 1)
	release := make(chan struct{})
	r := startWorker(t, ms, Config{Slots: 1, Default: func(ctx context.Context, task *Task) (Result, error) {
		if task.Broadcast == 0 {
			<-release
		}
		return echoHandler(ctx, task)
	}})
	sv := ms.accept()
	sv.assign("", 1)
	sv.send(&taskraftv1.MasterMessage{Assignments: []*taskraftv1.Assignment{{
		Task: 2, Fence: 102, Queue: "q", Attempt: 1, Timeout: durationpb.New(testTimeout), Broadcast: 7,
	}}})
	if got := sv.collectReports(1); got[0].Task != 2 {
		t.Fatalf("reported %v first, want the broadcast", got)
	}
	sv.sendOutcomes(taskraftv1.Outcome_ACCEPTED, 2)
	close(release)
	sv.collectReports(1)
	sv.sendOutcomes(taskraftv1.Outcome_ACCEPTED, 1)
	r.stopCleanly(sv)
}
