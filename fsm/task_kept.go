package fsm

import (
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// A worker may keep the handler of a parked task alive, so that the next attempt needs no replay. The task is parked
// like any other, so it takes no slot, and its history has the same order. When it should wake, it
// stays parked for a moment, reserved for the session of that worker. The session's next Assign wakes it, and then
// chooses among all ready tasks as usual (S45).
//
// A handler may also have a branch that has not reached its next step. task_kept_reports.go makes sure that this
// branch runs, and task_kept_level5.go does so for workers that send no reports.

const (
	// A task waits for a busy worker for several times as long as a replay elsewhere would take.
	baseReservation, reservationPerStep = 100 * Millisecond, Millisecond / 2
	// maxLapses bounds the backoff after lapses at 64 attempts.
	maxLapses = 7
)

// backOffKeeping advises against keeping handlers for some attempts from this one on, and each time for twice as many. The
// handler may hold a lock or a connection that its child task is waiting for.
func backOffKeeping(k *record.HandlerState, attempt uint32) {
	k.Lapses = min(k.Lapses+1, maxLapses)
	k.AdvisedFrom = attempt + 1<<(k.Lapses-1)
}

// suspendHandler notes in s what becomes of the handler of the attempt old, and reports whether that has already asked
// to be resumed.
func (m *Machine) suspendHandler(old *Task, s *Steps, c *fsmpb.Suspend) (resumeRequested bool) {
	k := &s.Handler
	if old.WasKeptNeedlessly() {
		backOffKeeping(k, old.Attempts)
	} else if old.KeptAttempt() != nil {
		k.Lapses = 0
	}
	k.Reported = c.GetHandler() != nil
	k.TimedOut = false
	switch {
	case k.Reported:
		m.recordSuspendedHandler(k, old.Fence, c.GetHandler())
	case c.GetKeep() > 0:
		m.wakeAfterKeep(s, c.GetKeep())
	default:
		return false
	}
	k.Fence, k.Session = old.Fence, old.Session
	return k.Asked == old.Fence
}

// reserveForKeptHandler reports whether t, a copy with steps of its own that should wake, stays parked for its kept handler. The
// handler runs either way, so it needs no other replay.
func (m *Machine) reserveForKeptHandler(t *Task) bool {
	s := t.Steps()
	if s.Handler.Reserved {
		return s.WakeAt > m.now && t.KeptAttempt() != nil
	}
	s.Handler.ReplayAt = 0
	session := m.sessions.states[s.Handler.Session]
	if t.KeptAttempt() == nil || session == nil || session.rec.Draining || session.drained {
		return false
	}
	s.Handler.Reserved, s.WakeAt = true, base.AddTime(m.now, baseReservation+reservationPerStep*int64(len(s.Done)))
	m.emit(Event{Kind: SessionAwaited, Session: s.Handler.Session})
	return true
}

// wakeOrReserve stores t, a copy of a parked task with steps of its own, whose handler has to run.
func (m *Machine) wakeOrReserve(q *queueState, old, t *Task) {
	if m.reserveForKeptHandler(t) {
		m.put(q, old, t)
	} else {
		m.wakeTask(q, old, t)
	}
}

// Reserved returns how many reserved tasks an Assign for this session could wake now.
func (m *Machine) Reserved(session uint64) int {
	if ids := m.sessions.reserved[session]; ids != nil && m.sessions.states[session] != nil {
		return min(ids.Len(), m.sessions.states[session].freeSlots())
	}
	return 0
}

// wakeReserved wakes at most n of the tasks that are reserved for a session, the oldest first.
func (m *Machine) wakeReserved(session uint64, n int) {
	for ; n > 0 && m.budget > 0 && m.sessions.reserved[session] != nil; n-- {
		id, _ := m.sessions.reserved[session].First()
		old, _ := m.tasks.Get(id)
		m.wakeTask(m.queueStates[old.Queue], old, new(*old))
	}
}
