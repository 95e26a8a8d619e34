package model

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// suspendedHandler tracks the handler of a suspended task. From feature level 5 on, a worker may
// keep that handler in memory, so that it can continue without a replay (S45).

type suspendedHandler struct {
	// fence and session identify the suspended attempt whose handler the worker may still have in
	// memory.
	fence, session uint64
	resumableFence uint64 // an attempt whose handler has reported that it can continue
	// reserved is set if the task has woken, and is briefly reserved for the session that has its
	// handler.
	reserved bool

	// droppedFence is the fencing token of an attempt whose handler is no longer in memory.
	// idleHandlerFence is that of an attempt whose handler has no unfinished work left. These and
	// the remaining fields are used from feature level 6 on.
	droppedFence, idleHandlerFence uint64
	// replayAt is when the task runs again from the top, in case the handler was lost together with
	// its unfinished work. 0 means never.
	replayAt int64
	// replayLimit is the latest time to which replayAt is postponed while the handler's session
	// exists.
	replayLimit int64
}

// keptAttempt returns the task's last finished attempt, and reports whether the worker still has
// that attempt's handler in memory. The handlers of earlier attempts are never still in memory.
func (t *Task) keptAttempt() (pastAttempt, bool) {
	if len(t.pastAttempts) == 0 {
		return pastAttempt{}, false
	}
	last := t.pastAttempts[len(t.pastAttempts)-1]
	return last, last.fence == t.handler.fence && last.fence != t.handler.droppedFence
}

// wakePreferringLastWorker makes a suspended task ready. If an available worker still has the
// task's handler in memory, it first reserves the task for that worker for a short time.
func (m *Machine) wakePreferringLastWorker(t *Task) {
	_, isKept := t.keptAttempt()
	t.handler.replayAt = 0
	switch s := m.sessions[t.handler.session]; {
	case t.handler.reserved && isKept && t.wakeAt > m.now:
	case !t.handler.reserved && isKept && s != nil && !s.draining && !m.workers[s.worker].Drained:
		t.handler.reserved = true
		t.wakeAt = m.now + second/10 + int64(len(t.steps))*second/2000
	default:
		t.wake()
	}
}

func (t *Task) wake() {
	t.State = Ready
	t.suspended = false
	t.wakeAt = 0
	t.handler.reserved = false
	t.handler.replayAt = 0
}

// wakeWithoutEvent wakes a suspended task although nothing that it waits for has happened. If no
// worker has its handler in memory, the task must run again from the top, and moves to the back of
// its queue.
func (m *Machine) wakeWithoutEvent(t *Task) {
	if _, isKept := t.keptAttempt(); !isKept {
		t.Eligible = m.now
	}
	m.wakePreferringLastWorker(t)
}

// recordSuspendedHandler records the state in which a running attempt leaves its handler when it
// suspends.
func (m *Machine) recordSuspendedHandler(t *Task, h *fsmpb.SuspendedHandler) {
	t.handler.fence, t.handler.session = t.Fence, t.Session
	if !h.GetKept() {
		t.handler.droppedFence = t.Fence
	}
	if h.GetReplayAfter() > 0 && t.handler.idleHandlerFence != t.Fence {
		t.handler.replayLimit = m.now + h.GetReplayAfter()
		m.postponeReplay(t)
	}
}

// postponeReplay sets the time at which a suspended task runs again in case its handler was lost.
// That is replayLimit, but at most 75 s from now.
func (m *Machine) postponeReplay(t *Task) {
	t.handler.replayAt = min(t.handler.replayLimit, m.now+75e9)
}

// wakeReserved makes up to n of the tasks that are reserved for a session ready, oldest first.
func (m *Machine) wakeReserved(s *session, n int) {
	var reserved []*Task
	for _, t := range m.live {
		if t.handler.reserved && m.sessions[t.handler.session] == s {
			reserved = append(reserved, t)
		}
	}
	slices.SortFunc(reserved, byID)
	for _, t := range reserved[:min(n, len(reserved))] {
		m.touch(t)
		t.wake()
	}
}

// applyHandlerReport applies a worker's report about a suspended handler, and returns the outcome.
func (m *Machine) applyHandlerReport(c *fsmpb.Checkpoint, i *fsmpb.StepDone) string {
	t, current, outcome := m.checkFence(attemptReport{i.GetTask(), i.GetFence(), c.GetWorker(), c.GetBoot(), "step", 0})
	if t == nil || outcome == "UNKNOWN_TASK" {
		return outcome
	}
	last, isKept := t.keptAttempt()
	isKept = isKept && last.fence == i.GetFence()
	switch {
	case isKept && t.State == Running && t.Worker == last.worker && t.Boot == last.boot:
		return "DUPLICATE"
	case current && t.State != Stopping, last.fence == i.GetFence() && t.handler.fence == last.fence && !t.isHeld():
		m.touch(t)
		if i.GetHandler().GetDropped() || i.GetHandler().GetCutOff() {
			t.handler.droppedFence = i.GetFence()
		}
		if i.GetHandler().GetSettled() {
			t.handler.idleHandlerFence, t.handler.replayAt = i.GetFence(), 0
		}
		if i.GetResume() {
			t.handler.resumableFence = i.GetFence()
		}
		if t.handler.reserved {
			m.wakePreferringLastWorker(t)
		} else if t.suspended && i.GetResume() {
			m.wakeWithoutEvent(t)
		}
		return "ACCEPTED"
	}
	return m.staleOutcome(t)
}
