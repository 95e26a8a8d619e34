package fsm

import "github.com/taskraft/taskraft/fsm/fsmpb"

// assign assigns tasks to a session. Only the state machine chooses which tasks (S9). A task that a
// broadcast has created for the session's worker comes first. It runs in a reserved slot, so it
// does not reduce the number of other tasks that the session gets.
func (m *Machine) assign(c *fsmpb.Assign) Result {
	s := m.sessions.states[c.GetSession()]
	if s == nil || s.rec.Ending != CauseNone {
		return Result{Outcome: NoSession}
	}
	assigned := m.startTarget(s)
	if more := m.startTasks(s, int(min(c.GetN(), MaxSlots))); assigned == nil {
		assigned = more
	} else {
		assigned = append(assigned, more...)
	}
	return Result{Outcome: Accepted, Tasks: assigned}
}

// startTasks starts at most n tasks in the session's free slots, in dispatch order.
func (m *Machine) startTasks(s *sessionState, n int) []*Task {
	n = min(n, s.freeSlots())
	if n <= 0 {
		return nil
	}
	m.wakeReserved(s.rec.ID, n)
	m.resolveQueues(s)
	var assigned []*Task
	heads := &m.queueHeads
	heads.refresh(m, s, n)
	for len(assigned) < n && m.budget > 0 {
		c := m.chooseTask(s, heads.contenders())
		if c.queue == nil {
			break
		}
		t, _ := m.tasks.Get(c.task.ID)
		if at := t.Expiry(); at != 0 && at <= m.now {
			m.expireTask(c.queue, t)
			heads.refresh(m, s, 0) // a task that finishes may change other queues
			continue
		}
		if m.cancelIfMarked(c.queue, t) || m.runPendingVisitAffecting(t) {
			heads.refresh(m, s, 0)
			continue
		}
		if assigned == nil {
			assigned = make([]*Task, 0, min(n, c.queue.eligible+1))
		}
		solo := runsAlone(t)
		needs := t.Needs()
		m.chargeStart(s, c, t)
		started := m.startAttempt(s, c.queue, t, solo)
		assigned = append(assigned, started)
		m.limitStarts(started)
		if c.task.ID == s.rec.RoomFor {
			m.setReservation(s, reservationSetting{})
		}
		if solo || len(assigned) == n {
			break
		}
		if len(needs) > 0 {
			heads.refresh(m, s, 0) // the session has fewer free resources, which affects all queues
			continue
		}
		heads.advance(m, s, c.queue)
	}
	clear(heads.all)
	if len(assigned) > 0 {
		m.sessions.edit(s).AssignedTotal += uint64(len(assigned))
	}
	return assigned
}

// chooseTask returns the session's next task, or the zero candidate. A task that must run alone
// waits for a session without tasks. To get one, a single session at a time is cleared, which means
// that it gets no new tasks. The other sessions continue with the following tasks.
func (m *Machine) chooseTask(s *sessionState, heads []queueHead) taskCandidate {
	if len(heads) == 1 && len(s.rec.Has) == 0 && !s.rec.MakesRoom && !s.rec.Clearing {
		if h := &heads[0]; h.shared.ID != 0 && h.exclusive.ID == 0 { // fast path: there is only one candidate
			return taskCandidate{h.queue, h.shared, h.index}
		}
	}
	best, solo, soloWaits, makeRoom := m.findCandidates(s, heads)
	m.setReservation(s, makeRoom)
	if !soloWaits {
		m.sessions.setClearingForSoloTask(s, false)
		return best
	}
	if s.held.Len() == 0 {
		m.sessions.setClearingForSoloTask(s, false)
		if m.startsBefore(s, solo, best) {
			return solo
		}
		return best
	}
	if s.rec.Clearing {
		return taskCandidate{}
	}
	if m.startsBefore(s, solo, best) && !m.sessions.isClearingForSoloTask(solo.queue) {
		m.sessions.setClearingForSoloTask(s, true)
		return taskCandidate{}
	}
	return best
}
