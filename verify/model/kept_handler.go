package model

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// suspendedHandler is a task's record of its kept handler. From feature level 5 on, a worker may keep
// the handler of a suspended task in memory (S45).

type suspendedHandler struct {
	fence, session uint64 // the attempt that was suspended with its handler kept, and its session
	resumableFence uint64 // an attempt whose handler has reported that it can continue
	reserved       bool   // the task is reserved for that session

	// The remaining fields are used from level 6 on.
	droppedFence, idleHandlerFence uint64 // an attempt whose handler is no longer in memory, and one whose handler has no work left
	replayAt                       int64  // when the task is replayed in case the handler's unfinished work was lost; 0: never
	replayLimit                    int64  // replayAt is postponed up to this time while the session exists
}

// keptAttempt returns the task's last finished attempt, and reports whether its handler is still
// kept. No earlier attempt can have a kept handler.
func (t *Task) keptAttempt() (pastAttempt, bool) {
	if len(t.pastAttempts) == 0 {
		return pastAttempt{}, false
	}
	last := t.pastAttempts[len(t.pastAttempts)-1]
	return last, last.fence == t.handler.fence && last.fence != t.handler.droppedFence
}

// wakePreferringLastWorker makes a suspended task ready. If an available worker has kept the handler, it first
// reserves the task for that worker for a short time.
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

// wakeWithoutEvent is wakePreferringLastWorker for a task of which no wait has finished. If the task needs a
// replay, it moves to the back of its queue.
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

// postponeReplay sets the time of the replay to replayLimit, but at most 75 s ahead.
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
