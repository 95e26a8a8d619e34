package fsm

import (
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// When a workflow is suspended (parked), its worker may keep the handler alive in memory, so that
// the next attempt needs no replay. This is called a kept handler. The task is parked like any
// other: it holds no slot, and its history has the same order.
//
// When such a task should wake, it stays parked for a short time, and is reserved for that worker's
// session. The session's next Assign command wakes the task, and then chooses among all ready tasks
// as usual (S45).
//
// A suspended handler may also have a concurrent branch that has not reached its next step.
// task_kept_reports.go ensures that this branch runs, and task_kept_level5.go does so for workers
// that send no reports about their handlers.

const (
	// When a suspended workflow can continue, it is first reserved for the worker that still has
	// its handler in memory. The reservation lasts for baseReservationTime, plus
	// reservationTimePerStep for each recorded step. That is several times as long as a replay on
	// another worker would take.
	baseReservationTime, reservationTimePerStep = 100 * Millisecond, Millisecond / 2
	// maxKeptHandlerBackoffLevel caps an exponential backoff at 64 attempts. Each time in a row
	// that a worker keeps a suspended handler in memory without benefit, the level
	// (HandlerState.Lapses) rises by one. Workers are then advised not to keep the handler for
	// 2^(level-1) attempts.
	maxKeptHandlerBackoffLevel = 7
)

// adviseAgainstKeepingHandler advises workers not to keep the task's suspended handler in memory
// for some attempts, starting at the given one. The number of attempts doubles each time that a
// handler is kept without benefit. Keeping can do harm, because the handler may hold a lock or a
// connection that its child task is waiting for.
func adviseAgainstKeepingHandler(k *record.HandlerState, attempt uint32) {
	k.Lapses = min(k.Lapses+1, maxKeptHandlerBackoffLevel)
	k.AdvisedFrom = attempt + 1<<(k.Lapses-1)
}

// suspendHandler updates the handler's state in s when a workflow suspends. old is the task before
// the suspension. It records whether the worker keeps the handler in memory, and when the task must
// run again if that handler is lost. It reports whether the handler has already asked to be
// resumed.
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
		m.scheduleWakeAtHandlerExpiry(s, c.GetKeep())
	default:
		return false
	}
	k.Fence, k.Session = old.Fence, old.Session
	return k.Asked == old.Fence
}

// reserveForHandlerSession is called for a suspended workflow that should wake. If a session has
// kept the workflow's handler in memory and can take tasks, it briefly reserves the workflow for
// that session. It reports whether the workflow is reserved, and so stays suspended.
//
// The handler runs in either case, so its replay timer is cancelled. t must be a copy of the stored
// task, with its own copy of the steps.
func (m *Machine) reserveForHandlerSession(t *Task) bool {
	s := t.Steps()
	if s.Handler.Reserved {
		return s.WakeAt > m.now && t.KeptAttempt() != nil
	}
	s.Handler.ReplayAt = 0
	session := m.sessions.statesByID[s.Handler.Session]
	if t.KeptAttempt() == nil || session == nil || session.rec.Draining || session.drainedByOperator {
		return false
	}
	s.Handler.Reserved, s.WakeAt = true, base.AddTime(m.now, baseReservationTime+reservationTimePerStep*int64(len(s.Done)))
	m.emit(Event{Kind: SessionAwaited, Session: s.Handler.Session})
	return true
}

// wakeOrReserveForSession stores a suspended workflow whose handler has to run. The workflow either becomes
// Ready, or is reserved for the session that has kept its handler in memory. t must be a copy of
// the stored task, with its own copy of the steps.
func (m *Machine) wakeOrReserveForSession(q *queueState, old, t *Task) {
	if m.reserveForHandlerSession(t) {
		m.put(q, old, t)
	} else {
		m.wakeTask(q, old, t)
	}
}

// Reserved returns how many suspended workflows wait to continue in this session, which has kept
// their handlers in memory. The result is capped at the session's free slots, so it is the number
// that an Assign command could wake now.
func (m *Machine) Reserved(session uint64) int {
	if ids := m.sessions.waitingWorkflowIDsBySession[session]; ids != nil && m.sessions.statesByID[session] != nil {
		return min(ids.Len(), m.sessions.statesByID[session].freeSlots())
	}
	return 0
}

// wakeWorkflowsWaitingForSession wakes at most n suspended workflows, the oldest first. They are
// those that wait to continue in this session, because its worker still has their handlers in
// memory.
func (m *Machine) wakeWorkflowsWaitingForSession(session uint64, n int) {
	for ; n > 0 && m.workBudget > 0 && m.sessions.waitingWorkflowIDsBySession[session] != nil; n-- {
		id, _ := m.sessions.waitingWorkflowIDsBySession[session].First()
		old, _ := m.tasks.Get(id)
		m.wakeTask(m.queueStates[old.Queue], old, new(*old))
	}
}
