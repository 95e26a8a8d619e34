package model

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// From level 5 on a worker may keep the handler of a suspended task alive (S45).

type alive struct {
	under, session uint64 // the attempt that was suspended so
	eager          uint64 // an attempt whose handler can continue
	promised       bool   // to that session

	// From level 6 on.
	gone, quiet uint64 // attempts whose handlers are no longer in memory, and have no work left
	againAt     int64  // when the task is replayed in case that work was lost; 0: never
	extra       int64  // the time until which againAt is put off, for as long as the session exists
}

// aliveIn returns the attempt whose handler is alive, which can only be the last that has ended.
func (t *Task) aliveIn() (ended, bool) {
	if len(t.ended) == 0 {
		return ended{}, false
	}
	last := t.ended[len(t.ended)-1]
	return last, last.fence == t.alive.under && last.fence != t.alive.gone
}

// rouse makes a suspended task ready, but first gives the worker that has its handler a while to take it.
func (m *Machine) rouse(t *Task) {
	_, isAlive := t.aliveIn()
	t.alive.againAt = 0
	switch s := m.sessions[t.alive.session]; {
	case t.alive.promised && isAlive && t.wakeAt > m.now:
	case !t.alive.promised && isAlive && s != nil && !s.draining && !m.workers[s.worker].Drained:
		t.alive.promised, t.wakeAt = true, m.now+second/10+int64(len(t.steps))*second/2000
	default:
		t.wake()
	}
}

func (t *Task) wake() {
	t.State, t.parked, t.wakeAt, t.alive.promised = Ready, false, 0, false
	t.alive.againAt = 0
}

// rouseUnasked is rouse when no wait has ended. A replay then queues like a new task.
func (m *Machine) rouseUnasked(t *Task) {
	if _, isAlive := t.aliveIn(); !isAlive {
		t.Eligible = m.now
	}
	m.rouse(t)
}

// leaveHandler notes how a running attempt describes the handler that it suspends.
func (m *Machine) leaveHandler(t *Task, h *fsmpb.SuspendedHandler) {
	t.alive.under, t.alive.session = t.Fence, t.Session
	if !h.GetKept() {
		t.alive.gone = t.Fence
	}
	if h.GetReplayAfter() > 0 && t.alive.quiet != t.Fence {
		t.alive.extra = m.now + h.GetReplayAfter()
		m.putOff(t)
	}
}

// putOff sets the time of a replay, at most 75 s ahead.
func (m *Machine) putOff(t *Task) { t.alive.againAt = min(t.alive.extra, m.now+75e9) }

// wakePromised makes up to n tasks ready that wait for a session.
func (m *Machine) wakePromised(s *session, n int) {
	var promised []*Task
	for _, t := range m.live {
		if t.alive.promised && m.sessions[t.alive.session] == s {
			promised = append(promised, t)
		}
	}
	slices.SortFunc(promised, byID)
	for _, t := range promised[:min(n, len(promised))] {
		m.touch(t)
		t.wake()
	}
}

// continueAlive answers a worker that reports on a suspended handler.
func (m *Machine) continueAlive(c *fsmpb.Checkpoint, i *fsmpb.StepDone) string {
	t, current, outcome := m.checkFence(report{i.GetTask(), i.GetFence(), c.GetWorker(), c.GetBoot(), "step", 0})
	if t == nil || outcome == "UNKNOWN_TASK" {
		return outcome
	}
	last, isAlive := t.aliveIn()
	isAlive = isAlive && last.fence == i.GetFence()
	switch {
	case isAlive && t.State == Running && t.Worker == last.worker && t.Boot == last.boot:
		return "DUPLICATE"
	case current && t.State != Stopping, last.fence == i.GetFence() && t.alive.under == last.fence && !t.held():
		m.touch(t)
		if i.GetHandler().GetDropped() || i.GetHandler().GetCutOff() {
			t.alive.gone = i.GetFence()
		}
		if i.GetHandler().GetSettled() {
			t.alive.quiet, t.alive.againAt = i.GetFence(), 0
		}
		if i.GetResume() {
			t.alive.eager = i.GetFence()
		}
		if t.alive.promised {
			m.rouse(t)
		} else if t.parked && i.GetResume() {
			m.rouseUnasked(t)
		}
		return "ACCEPTED"
	}
	return m.stale(t)
}
