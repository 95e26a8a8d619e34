package model

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// From level 5 on a worker may keep the handler of a suspended task alive (S45).

type keptHandler struct {
	fence, session uint64 // the attempt that was suspended so
	resumableFence uint64 // an attempt whose handler can continue
	reserved       bool   // to that session

	// From level 6 on.
	droppedFence, settledFence uint64 // attempts whose handlers are no longer in memory, and have no work left
	replayAt                   int64  // when the task is replayed in case that work was lost; 0: never
	replayLimit                int64  // the time until which replayAt is put off, for as long as the session exists
}

// keptAttempt returns the attempt whose handler is alive, which can only be the last that has ended.
func (t *Task) keptAttempt() (pastAttempt, bool) {
	if len(t.pastAttempts) == 0 {
		return pastAttempt{}, false
	}
	last := t.pastAttempts[len(t.pastAttempts)-1]
	return last, last.fence == t.handler.fence && last.fence != t.handler.droppedFence
}

// wakeOrReserve makes a suspended task ready, but first gives the worker that has its handler a while to take it.
func (m *Machine) wakeOrReserve(t *Task) {
	_, isKept := t.keptAttempt()
	t.handler.replayAt = 0
	switch s := m.sessions[t.handler.session]; {
	case t.handler.reserved && isKept && t.wakeAt > m.now:
	case !t.handler.reserved && isKept && s != nil && !s.draining && !m.workers[s.worker].Drained:
		t.handler.reserved, t.wakeAt = true, m.now+second/10+int64(len(t.steps))*second/2000
	default:
		t.wake()
	}
}

func (t *Task) wake() {
	t.State, t.suspended, t.wakeAt, t.handler.reserved = Ready, false, 0, false
	t.handler.replayAt = 0
}

// wakeWithoutEvent is rouse when no wait has ended. A replay then queues like a new task.
func (m *Machine) wakeWithoutEvent(t *Task) {
	if _, isKept := t.keptAttempt(); !isKept {
		t.Eligible = m.now
	}
	m.wakeOrReserve(t)
}

// recordSuspendedHandler notes how a running attempt describes the handler that it suspends.
func (m *Machine) recordSuspendedHandler(t *Task, h *fsmpb.SuspendedHandler) {
	t.handler.fence, t.handler.session = t.Fence, t.Session
	if !h.GetKept() {
		t.handler.droppedFence = t.Fence
	}
	if h.GetReplayAfter() > 0 && t.handler.settledFence != t.Fence {
		t.handler.replayLimit = m.now + h.GetReplayAfter()
		m.postponeReplay(t)
	}
}

// postponeReplay sets the time of a replay, at most 75 s ahead.
func (m *Machine) postponeReplay(t *Task) {
	t.handler.replayAt = min(t.handler.replayLimit, m.now+75e9)
}

// wakeReserved makes up to n tasks ready that wait for a session.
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

// applyHandlerReport answers a worker that reports on a suspended handler.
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
			t.handler.settledFence, t.handler.replayAt = i.GetFence(), 0
		}
		if i.GetResume() {
			t.handler.resumableFence = i.GetFence()
		}
		if t.handler.reserved {
			m.wakeOrReserve(t)
		} else if t.suspended && i.GetResume() {
			m.wakeWithoutEvent(t)
		}
		return "ACCEPTED"
	}
	return m.staleOutcome(t)
}
