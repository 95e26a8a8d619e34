package sim

import (
	"testing"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// hold snoozes a running task with a hold, and then deletes the task. Only the hold is left to make
// the state machine ask for a tick.
func (s scenario) hold(t *fsm.Task, scope fsm.HoldScope, delay int64) {
	s.t.Helper()
	s.fail(t, &fsmpb.Failure{Snooze: true, RetryAfter: delay, Hold: uint32(scope)})
	s.apply(&fsmpb.Command{Kind: &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: []uint64{t.ID}}}})
	s.apply(&fsmpb.Command{Kind: &fsmpb.Command_Delete{Delete: &fsmpb.Delete{Tasks: []uint64{t.ID}}}})
}

// Holds last for an hour at most, which is too long for a seed. When a hold or a pause ends, the
// ticks that the state machine asks for are enough to let the waiting task start.
func TestTasksStartAgainWithoutOtherActivity(t *testing.T) {
	for name, stop := range map[string]func(scenario, *fsm.Task){
		"queue": func(s scenario, running *fsm.Task) { s.hold(running, fsm.HoldQueue, 2*hour) },
		"key":   func(s scenario, running *fsm.Task) { s.hold(running, fsm.HoldKey, 2*hour) },
		"key with a rate limit": func(s scenario, running *fsm.Task) {
			s.apply(setQueueCommand("a", &fsmpb.QueueSettings{RatePerKey: &fsmpb.RateLimit{Tokens: 1, Period: minute, Burst: 3}}))
			s.hold(running, fsm.HoldKey, 2*hour)
		},
		"pause": func(s scenario, running *fsm.Task) {
			s.hold(running, fsm.HoldQueue, minute)
			s.apply(&fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: "a", Paused: new(true), ResumeAt: epoch + hour}}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScenario(t, feature.Holds)
			session := s.open(&fsmpb.OpenSession{Worker: "w"})
			s.submit(&fsmpb.TaskSpec{Queue: "a", ConcurrencyKey: "x"})
			stop(s, s.assign(session)[0])
			s.submit(&fsmpb.TaskSpec{Queue: "a", ConcurrencyKey: "x"})
			s.tickUntil(epoch + hour - 1)
			if tasks := s.assign(session); len(tasks) > 0 {
				t.Fatalf("task %d starts too early (S9)", tasks[0].ID)
			}
			s.tickUntil(epoch + hour)
			if n := s.table.Assignable(session, 10); n != 1 {
				t.Errorf("%d tasks can start after an hour, want 1 (L1)", n)
			}
		})
	}
}

// A hold does not keep an unused queue, and leaves nothing behind when that queue is removed.
func TestHoldEndsWithItsQueue(t *testing.T) {
	for _, scope := range []fsm.HoldScope{fsm.HoldQueue, fsm.HoldKey} {
		for _, deleted := range []bool{false, true} {
			s := newScenario(t, feature.Holds)
			session := s.open(&fsmpb.OpenSession{Worker: "w"})
			s.submit(&fsmpb.TaskSpec{Queue: "a", ConcurrencyKey: "x"})
			s.hold(s.assign(session)[0], scope, hour)
			if deleted {
				s.apply(&fsmpb.Command{Kind: &fsmpb.Command_DeleteQueue{DeleteQueue: &fsmpb.DeleteQueue{Queue: "a"}}})
			} else {
				s.apply(&fsmpb.Command{Kind: &fsmpb.Command_CloseSession{CloseSession: &fsmpb.CloseSession{Session: session}}})
				s.tickUntil(epoch + 10*minute)
			}
			s.submit(&fsmpb.TaskSpec{Queue: "a", ConcurrencyKey: "x"})
			if tasks := s.assign(s.open(&fsmpb.OpenSession{Worker: "w"})); len(tasks) != 1 {
				t.Errorf("scope %d, deleted %t: %d tasks start in the new queue, want 1", scope, deleted, len(tasks))
			}
			s.tickUntil(epoch + 2*hour)
		}
	}
}

// A hold ends a reservation, and keeps one from beginning.
func TestReservationsDuringHolds(t *testing.T) {
	for _, scope := range []fsm.HoldScope{fsm.HoldQueue, fsm.HoldKey} {
		for _, reservedBefore := range []bool{false, true} {
			s := newScenario(t, feature.Holds)
			gpus := func(n uint64) []*fsmpb.Amount { return []*fsmpb.Amount{{Name: "gpu", Amount: n}} }
			s.apply(setQueueCommand("a", &fsmpb.QueueSettings{MaxRunningPerKey: new(uint32(5))}))
			session := s.open(&fsmpb.OpenSession{Worker: "w", Has: gpus(2)})
			s.submit(&fsmpb.TaskSpec{Queue: "a", ConcurrencyKey: "x"}, &fsmpb.TaskSpec{Queue: "a", Needs: gpus(1)})
			running := s.assign(session)
			large := s.submit(&fsmpb.TaskSpec{Queue: "a", ConcurrencyKey: "x", Needs: gpus(2)}).IDs[0]
			s.tickUntil(epoch + minute)
			if reservedBefore {
				s.assign(session)
				if got := s.table.Session(session).RoomFor; got != large {
					t.Fatalf("the session is reserved for task %d, want %d", got, large)
				}
			}
			s.hold(running[0], scope, second)
			s.assign(session)
			if got := s.table.Session(session).RoomFor; got != 0 {
				t.Errorf("scope %d: the session is reserved for task %d", scope, got)
			}
		}
	}
}
