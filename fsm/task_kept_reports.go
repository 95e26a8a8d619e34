package fsm

import (
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// A handler that may have unfinished work outside steps is suspended with a timer, which its worker cancels by reporting
// it as settled. If the worker is lost or has cut that work off, the task is replayed once. No wait has ended then, so it
// goes behind the tasks that are ready (S45).

// MaxReplayAfter is the longest such timer.
const MaxReplayAfter = 15 * Minute

// workerCheckInterval is how often a long timer checks that the worker still has its session. If not, it ends early.
const workerCheckInterval = 75 * Second

// recordSuspendedHandler notes the state in which the attempt with this fence leaves its handler.
func (m *Machine) recordSuspendedHandler(k *record.HandlerState, fence uint64, c *fsmpb.SuspendedHandler) {
	k.Apply(fence, &fsmpb.HandlerReport{Dropped: !c.GetKept(), CutOff: c.GetCutOff()})
	if c.GetReplayAfter() > 0 && k.Settled != fence {
		k.ReplayLimit = base.AddTime(m.now, min(c.GetReplayAfter(), MaxReplayAfter))
		k.ReplayAt = min(k.ReplayLimit, base.AddTime(m.now, workerCheckInterval))
	}
}

// applyHandlerReport applies a report on a handler, or its request to be resumed. old and o are what checkFence says of its
// attempt, whose suspension may still be on its way.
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
		backOffKeeping(&s.Handler, old.Attempts+1)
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

// moveToBackOfQueue is for t, a copy that wakes although no wait has ended. Unless its handler can continue, it goes behind the
// tasks that are ready.
func (m *Machine) moveToBackOfQueue(t *Task) {
	if t.KeptAttempt() == nil {
		t.EligibleAt = m.now
	}
}

// checkReplayTimer reports whether the timer of t, a parked copy with steps of its own, has ended. Its handler then counts
// as lost.
func (m *Machine) checkReplayTimer(t *Task) bool {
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
