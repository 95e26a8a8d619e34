package fsm

import (
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// TestCancelOldInAFullEntry checks that a tick cancels the old run if earlier commands have
// overdrawn the entry's budget.
func TestCancelOldInAFullEntry(t *testing.T) {
	w := newTestMachine(t)
	w.raiseLevel()
	w.do(scheduleCmd(&fsmpb.SetSchedule{Schedule: "s", Overlap: uint32(OverlapCancelOld)}))
	old := w.do(triggerCmd("s")).IDs[0]
	others := make([]*fsmpb.TaskSpec, MaxTransitions+1)
	for i := range others {
		others[i] = &fsmpb.TaskSpec{Queue: "other"}
	}
	newer := w.apply(submitCmd(others...), triggerCmd("s")).Results[1].IDs[0]
	checkMachine(t, w.m)
	w.do(tickCmd())
	checkMachine(t, w.m)
	if a, b := w.task(old).State, w.task(newer).State; a != Cancelled || b != Ready {
		t.Errorf("the old run is %v and the new one %v, want Cancelled and Ready", a, b)
	}
}

func TestADeadSagaCompensatesOnlyAfterTheCurrentRunOfItsSchedule(t *testing.T) {
	w := newSagaTest(t)
	w.do(scheduleCmd(&fsmpb.SetSchedule{Schedule: "s", Overlap: uint32(OverlapQueue)}))
	dead := w.do(triggerCmd("s")).IDs[0]
	w.suspendInSaga(dead)
	w.failPermanently(dead)
	current := w.do(triggerCmd("s")).IDs[0]
	fence := w.startAttempt(current)
	w.do(cancelCmd("", dead))
	w.wantState(dead, Scheduled)
	w.do(completeCmd("w01", &fsmpb.Completion{Task: current, Fence: fence}))
	if got := w.task(dead); got.State != Ready || !got.IsCompensating() {
		t.Errorf("the saga is %v, compensating %t; want READY, true", got.State, got.IsCompensating())
	}
}
