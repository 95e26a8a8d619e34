package fsm

import "github.com/taskraft/taskraft/fsm/fsmpb"

// assign assigns tasks to a session. The state machine alone chooses the tasks, according to the
// session's capabilities, the limits and the priorities (S9). A task that a broadcast has created
// for the session's worker comes first. It runs in a reserved slot, so it does not reduce the
// number of other tasks that the session gets.
func (m *Machine) assign(c *fsmpb.Assign) Result {
	s := m.sessions.statesByID[c.GetSession()]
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
	m.wakeWorkflowsWaitingForSession(s.rec.ID, n)
	m.resolveQueues(s)
	var assigned []*Task
	cache := &m.nextTaskCache
	cache.refresh(m, s, n)
	for len(assigned) < n && m.workBudget > 0 {
		c := m.chooseTask(s, cache.candidateQueues())
		if c.queue == nil {
			break
		}
		t, _ := m.tasks.Get(c.task.ID)
		if at := t.Expiry(); at != 0 && at <= m.now {
			m.expireTask(c.queue, t)
			// The expired task has finished, which may change the next tasks of other queues too.
			cache.refresh(m, s, 0)
			continue
		}
		if m.applyPendingCancellation(c.queue, t) || m.reconcileChildBeforeStart(t) {
			cache.refresh(m, s, 0)
			continue
		}
		if assigned == nil {
			assigned = make([]*Task, 0, min(n, c.queue.startableCount+1))
		}
		solo := runsAlone(t)
		needs := t.Needs()
		m.recordStartForRateAndFairness(s, c, t)
		started := m.startAttempt(s, c.queue, t, solo)
		assigned = append(assigned, started)
		m.throttleAfterTaskStart(started)
		if c.task.ID == s.rec.RoomFor {
			m.setReservation(s, reservationSetting{})
		}
		if solo || len(assigned) == n {
			break
		}
		// Fewer free resources, or a kind that has reached its limit, can affect all queues.
		if len(needs) > 0 || c.queue.allowedStartsOfKind(started.Kind) == 0 {
			cache.refresh(m, s, 0)
			continue
		}
		cache.advance(m, s, c.queue)
	}
	clear(cache.queues)
	if len(assigned) > 0 {
		m.sessions.edit(s).AssignedTotal += uint64(len(assigned))
	}
	return assigned
}

// chooseTask returns the session's next task, or the zero candidate if there is none.
//
// A task that must run alone needs a session without other tasks. To get one, a single session at a
// time receives no new tasks until it is empty. Meanwhile, the other sessions skip that task and
// start the tasks behind it.
func (m *Machine) chooseTask(s *sessionState, queues []queueNextTasks) taskCandidate {
	if len(queues) == 1 && len(s.rec.Has) == 0 && !s.rec.MakesRoom && !s.rec.Clearing {
		if h := &queues[0]; h.nextConcurrent.ID != 0 && h.nextSolo.ID == 0 { // fast path: there is only one candidate
			return taskCandidate{h.queue, h.nextConcurrent, h.indexInSession}
		}
	}
	best, solo, soloWaits, makeRoom := m.findCandidates(s, queues)
	m.setReservation(s, makeRoom)
	if !soloWaits {
		m.sessions.setClearingForSoloTask(s, false)
		return best
	}
	if s.taskIDByFence.Len() == 0 {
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
