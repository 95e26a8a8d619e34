package rpc_test

import (
	"testing"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestBlockedWorkerKeepsOnlyTheTasksThatItHasReceived(t *testing.T) {
	m := startMaster(t)
	submit(t, m, &spec{})
	submit(t, m, &spec{MaxAttempts: new(int32(1))})
	running := pullTask(t, m, "blocked", 1, "default")
	unread := pullTask(t, m, "blocked", 2, "default", running.GetFence())
	beat := &taskraftv1.HeartbeatRequest{WorkerId: "blocked", BootId: "blocked-boot", Held: []uint64{running.GetFence()}, Blocked: true}
	if _, err := m.Heartbeat(t.Context(), beat); err != nil {
		t.Fatal(err)
	}
	if got := pullTask(t, m, "free", 1, "default"); got.GetTask() != unread.GetTask() || got.GetFailures() != 0 {
		t.Errorf("the other worker got %v, want task %d without a failure", got, unread.GetTask())
	}
	if got := complete(t, m, "blocked", running.GetTask(), running.GetFence(), ""); got != taskraftv1.Outcome_ACCEPTED {
		t.Errorf("the running attempt ended with %v", got)
	}
}
