package fsm

import (
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// When a workflow is suspended, a concurrent branch of its handler may still be running code that
// no step has recorded. That work would be lost if the worker crashed, so the task gets a timer
// that replays it. The worker cancels the timer by reporting that the handler has no unfinished
// work left (it has "settled").
//
// If the worker is lost, or has interrupted the unfinished work, the workflow is replayed once
// (S45). Nothing that the workflow waits for has arrived in that case, so it goes behind the other
// ready tasks of its queue.

// MaxReplayAfter is the longest time that a worker can ask for to finish the work that a suspended
// workflow's handler still has in progress. If the worker does not report the end of that work in
// time, the workflow is replayed.
const MaxReplayAfter = 15 * Minute

// workerCheckInterval is how often the state machine checks that a worker still has its session,
// while a suspended handler on that worker may have unfinished work. If the session is gone, the
// workflow is replayed without waiting for its replay timer.
const workerCheckInterval = 75 * Second

// recordSuspendedHandler records whether the worker has kept, dropped or interrupted the handler of
// the suspended attempt with this fence. If the worker requests it, it also starts the timer that
// replays the task unless the handler finishes its pending work in time.
func (m *Machine) recordSuspendedHandler(k *record.HandlerState, fence uint64, c *fsmpb.SuspendedHandler) {
	k.Apply(fence, &fsmpb.HandlerReport{Dropped: !c.GetKept(), CutOff: c.GetCutOff()})
	if c.GetReplayAfter() > 0 && k.Settled != fence {
		k.ReplayLimit = base.AddTime(m.now, min(c.GetReplayAfter(), MaxReplayAfter))
		k.ReplayAt = min(k.ReplayLimit, base.AddTime(m.now, workerCheckInterval))
	}
}

// updateSuspendedHandlerState applies a worker's report on the state of a suspended handler, or that
// handler's request to be resumed. The report may arrive while the attempt is still running, before
// the command that suspends it. old and o are the task and the outcome that checkFence returned for
// the attempt.
func (m *Machine) updateSuspendedHandlerState(old *Task, o Outcome, c *fsmpb.StepDone) Outcome {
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
		m.wakeOrReserveForSession(q, old, &t)
	case s.Parked && c.GetResume():
		m.moveToBackOfQueue(&t)
		m.wakeOrReserveForSession(q, old, &t)
	default:
		m.put(q, old, &t)
	}
	return Accepted
}

// moveToBackOfQueue puts t behind the ready tasks. It is used for a workflow that wakes although
// none of its waits has finished. It does nothing if a worker still has the handler in memory. t
// must be a copy of the stored task.
func (m *Machine) moveToBackOfQueue(t *Task) {
	if t.KeptAttempt() == nil {
		t.EligibleAt = m.now
	}
}

// fireReplayTimerIfDue reports whether a suspended workflow must be replayed, because its worker
// has not reported the end of the handler's remaining work. That is the case if the timer is due,
// and either the worker's time is up or its session is gone. It then marks the handler as lost.
//
// The timer is also due periodically, just to check the session. If the session still exists, the
// timer is set again. t must be a copy of a stored, suspended task, with its own copy of the steps.
func (m *Machine) fireReplayTimerIfDue(t *Task) bool {
	k := &t.Steps().Handler
	if k.ReplayAt == 0 || k.ReplayAt > m.now {
		return false
	}
	if k.ReplayLimit > m.now && m.sessions.statesByID[k.Session] != nil {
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
