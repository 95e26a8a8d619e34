package fsm

import (
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// A worker may keep the handler of a parked task alive, so that the next attempt needs no replay.
// The task is parked like any other, so it holds no slot, and its history has the same order. When
// it should wake, it stays parked for a short time, reserved for that worker's session. The
// session's next Assign wakes it, and then chooses among all ready tasks as usual (S45).
//
// A handler may also have a branch that has not reached its next step. task_kept_reports.go ensures
// that this branch runs, and task_kept_level5.go does so for workers that send no reports.

const (
	// These set the length of a reservation. A task waits for a busy worker several times as long
	// as a replay on another worker would take.
	baseReservationTime, reservationTimePerStep = 100 * Millisecond, Millisecond / 2
	// maxNeedlessKeeps caps the backoff after lapses at 64 attempts.
	maxNeedlessKeeps = 7
)

// adviseAgainstKeepingHandler advises workers against keeping the task's handler for some attempts, starting at
// the given one. The number of attempts doubles with each lapse. A kept handler may hold a lock or
// a connection that its child task is waiting for.
func adviseAgainstKeepingHandler(k *record.HandlerState, attempt uint32) {
	k.Lapses = min(k.Lapses+1, maxNeedlessKeeps)
	k.AdvisedFrom = attempt + 1<<(k.Lapses-1)
}

// suspendHandler records in s what happens to the handler of old's attempt when it suspends. It
// reports whether that handler has already asked to be resumed.
func (m *Machine) suspendHandler(old *Task, s *Steps, c *fsmpb.Suspend) (resumeRequested bool) {
	k := &s.Handler
	if old.WasKeptNeedlessly() {
		adviseAgainstKeepingHandler(k, old.Attempts)
	} else if old.KeptAttempt() != nil {
		k.Lapses = 0
	}
	k.Reported = c.GetHandler() != nil
	k.TimedOut = false
	switch {
	case k.Reported:
		m.recordSuspendedHandler(k, old.Fence, c.GetHandler())
	case c.GetKeep() > 0:
		m.wakeWhenKeepTimeExpires(s, c.GetKeep())
	default:
		return false
	}
	k.Fence, k.Session = old.Fence, old.Session
	return k.Asked == old.Fence
}

// reserveForHandlerSession reports whether t, a draft that should wake, stays parked and reserved for
// its kept handler. t must have its own copy of the steps. The handler runs in either case, so its
// replay timer is cancelled.
func (m *Machine) reserveForHandlerSession(t *Task) bool {
	s := t.Steps()
	if s.Handler.Reserved {
		return s.WakeAt > m.now && t.KeptAttempt() != nil
	}
	s.Handler.ReplayAt = 0
	session := m.sessions.states[s.Handler.Session]
	if t.KeptAttempt() == nil || session == nil || session.rec.Draining || session.drained {
		return false
	}
	s.Handler.Reserved, s.WakeAt = true, base.AddTime(m.now, baseReservationTime+reservationTimePerStep*int64(len(s.Done)))
	m.emit(Event{Kind: SessionAwaited, Session: s.Handler.Session})
	return true
}

// wakeOrReserve stores t, a draft of a parked task whose handler has to run, as reserved or as
// Ready. t must have its own copy of the steps.
func (m *Machine) wakeOrReserve(q *queueState, old, t *Task) {
	if m.reserveForHandlerSession(t) {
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
