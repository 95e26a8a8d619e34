package fsm

import (
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// A handler that may have unfinished work outside steps is suspended with a replay timer, which its
// worker cancels by reporting the handler as settled. If the worker is lost or has interrupted that
// work, the task is replayed once. None of its waits has finished in that case, so it queues behind
// the ready tasks (S45).

// MaxReplayAfter is the longest duration of a replay timer.
const MaxReplayAfter = 15 * Minute

// workerCheckInterval is how often a long replay timer checks that the worker still has its
// session. If the session is gone, the timer fires early.
const workerCheckInterval = 75 * Second

// recordSuspendedHandler records the state in which the attempt with this fence leaves its handler,
// and starts the replay timer if one is requested.
func (m *Machine) recordSuspendedHandler(k *record.HandlerState, fence uint64, c *fsmpb.SuspendedHandler) {
	k.Apply(fence, &fsmpb.HandlerReport{Dropped: !c.GetKept(), CutOff: c.GetCutOff()})
	if c.GetReplayAfter() > 0 && k.Settled != fence {
		k.ReplayLimit = base.AddTime(m.now, min(c.GetReplayAfter(), MaxReplayAfter))
		k.ReplayAt = min(k.ReplayLimit, base.AddTime(m.now, workerCheckInterval))
	}
}

// applyHandlerReport applies a worker's report on a handler, or the handler's request to be
// resumed. old and o are the results of checkFence for its attempt. The report may arrive before
// the attempt's suspension.
func (m *Machine) applyHandlerReport(old *Task, o Outcome, c *fsmpb.StepDone) Outcome {
	fence := c.GetFence()
	switch {
	case old == nil:
		return o
	case old.State == Running && old.ResumedFence() == fence:
		return Duplicate
	case o != Accepted && (old.IsHeldBySession() || old.HandlerAttempt() == nil || old.HandlerAttempt().Fence != fence):
		return staleOutcome(old)
	}
	q, t := m.queueStates[old.Queue], *old
	s := t.EditSteps()
	s.Handler.Apply(fence, c.GetHandler())
	if advice, _ := old.KeepAdvice(); advice > 0 && old.KeptAttempt() != nil && t.KeptAttempt() == nil {
		adviseAgainstKeepingHandler(&s.Handler, old.Attempts+1)
	}
	if c.GetResume() {
		s.Handler.Asked = fence
	}
	switch {
	case s.Handler.Reserved:
		m.wakeOrReserve(q, old, &t)
	case s.Parked && c.GetResume():
		m.moveToBackOfQueue(&t)
		m.wakeOrReserve(q, old, &t)
	default:
		m.put(q, old, &t)
	}
	return Accepted
}

// moveToBackOfQueue puts t, a draft that wakes although none of its waits has finished, behind the
// ready tasks. It does nothing if t's kept handler can continue.
func (m *Machine) moveToBackOfQueue(t *Task) {
	if t.KeptAttempt() == nil {
		t.EligibleAt = m.now
	}
}

// fireReplayTimerIfDue reports whether the replay timer of t has fired, in which case it marks the
// handler as lost. If only a worker check is due and passes, it rearms the timer. t must be a
// parked draft with its own copy of the steps.
func (m *Machine) fireReplayTimerIfDue(t *Task) bool {
	k := &t.Steps().Handler
	if k.ReplayAt == 0 || k.ReplayAt > m.now {
		return false
	}
	if k.ReplayLimit > m.now && m.sessions.states[k.Session] != nil {
		k.ReplayAt = min(k.ReplayLimit, base.AddTime(m.now, workerCheckInterval))
		return false
	}
	k.Dropped = k.Fence
	k.TimedOut = true
	m.moveToBackOfQueue(t)
	return true
}

// QueueOfUnfinishedTask returns the queue of a task, or "" if the task has finished or is unknown.
func (m *Machine) QueueOfUnfinishedTask(id uint64) string {
	if m.searchIndex.HasFinished(id) {
		return ""
	}
	if t := m.tasks.Head(id); t != nil {
		return t.Queue
	}
	return ""
}
