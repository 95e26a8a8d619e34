package fsm

import (
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// A handler that may have unfinished work outside steps is suspended with a timer, which its worker cancels by reporting
// it as settled. If the worker is lost or has cut that work off, the task is replayed once. No wait has ended then, so it
// goes behind the tasks that are ready (S45).

// MaxReplayAfter is the longest such timer.
const MaxReplayAfter = 15 * Minute

// workerCheckEvery is how often a long timer checks that the worker still has its session. If not, it ends early.
const workerCheckEvery = 75 * Second

// handlerReports is the part of a keptHandler that exists from level 6 on.
type handlerReports struct {
	reported bool // the task's latest suspension has described its handler
	// The latest attempts with these reports. They are fences, because a report can overtake the suspension.
	dropped, settled, cutOff uint64

	replayAt    int64 // when the timer fires next; 0: there is none
	replayLimit int64 // until then the timer is renewed while the session exists
	timedOut    bool  // the timer has woken the task
}

// awaitReports notes the state in which the attempt with this fence leaves its handler.
func (m *Machine) awaitReports(k *keptHandler, fence uint64, c *fsmpb.SuspendedHandler) {
	k.note(fence, &fsmpb.HandlerReport{Dropped: !c.GetKept(), CutOff: c.GetCutOff()})
	if c.GetReplayAfter() > 0 && k.settled != fence {
		k.replayLimit = base.AddTime(m.now, min(c.GetReplayAfter(), MaxReplayAfter))
		k.replayAt = min(k.replayLimit, base.AddTime(m.now, workerCheckEvery))
	}
}

// note applies a report, which may be nil.
func (r *handlerReports) note(fence uint64, c *fsmpb.HandlerReport) {
	if c.GetDropped() || c.GetCutOff() {
		r.dropped = fence
	}
	if c.GetCutOff() {
		r.cutOff = fence
	}
	if c.GetSettled() {
		r.settled = fence
		r.replayAt = 0
	}
}

// reportHandler applies a report on a handler, or its request to be resumed. old and o are what checkFence says of its
// attempt, whose suspension may still be on its way.
func (m *Machine) reportHandler(old *Task, o Outcome, c *fsmpb.StepDone) Outcome {
	fence := c.GetFence()
	switch {
	case old == nil:
		return o
	case old.State == Running && old.Resumes() == fence:
		return Duplicate
	case o != Accepted && (old.held() || old.handlerAttempt() == nil || old.handlerAttempt().Fence != fence):
		return old.staleOutcome()
	}
	q, t := m.queueStates[old.Queue], *old
	s := t.editSteps()
	s.handler.note(fence, c.GetHandler())
	if advice, _ := old.KeepAdvice(); advice > 0 && old.keeper() != nil && t.keeper() == nil {
		s.handler.backOff(old.Attempts + 1)
	}
	if c.GetResume() {
		s.handler.asked = fence
	}
	switch {
	case s.handler.reserved:
		m.wakeOrReserve(q, old, &t)
	case s.Parked && c.GetResume():
		m.yieldPlace(&t)
		m.wakeOrReserve(q, old, &t)
	default:
		m.put(q, old, &t)
	}
	return Accepted
}

// yieldPlace is for t, a copy that wakes although no wait has ended. Unless its handler can continue, it goes behind the
// tasks that are ready.
func (m *Machine) yieldPlace(t *Task) {
	if t.keeper() == nil {
		t.EligibleAt = m.now
	}
}

// endReplayTimer reports whether the timer of t, a parked copy with steps of its own, has ended. Its handler then counts
// as lost.
func (m *Machine) endReplayTimer(t *Task) bool {
	k := &t.Steps().handler
	if k.replayAt == 0 || k.replayAt > m.now {
		return false
	}
	if k.replayLimit > m.now && m.sessionStates[k.session] != nil {
		k.replayAt = min(k.replayLimit, base.AddTime(m.now, workerCheckEvery))
		return false
	}
	k.dropped = k.fence
	k.timedOut = true
	m.yieldPlace(t)
	return true
}

// IsSecondRun reports whether the present attempt replays a handler that is known to have had more to do.
func (t *Task) IsSecondRun() bool {
	k := &t.Steps().handler
	return k.reported && t.Resumes() == 0 && (k.asked == k.fence || (k.timedOut && k.cutOff == k.fence))
}

// UnfinishedIn returns the queue of a task, or "" if the task has finished or is unknown.
func (m *Machine) UnfinishedIn(id uint64) string {
	if m.hasFinished(id) {
		return ""
	}
	if t := m.tasks.Head(id); t != nil {
		return t.Queue
	}
	return ""
}
