package model

import (
	"maps"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// From feature level 4 on, a session can be reserved for a task that needs more resources than are
// free, so that smaller tasks do not starve it (docs/guides/routing.md).

func (s *session) clearReservation() { s.reserved, s.reservedTask = false, 0 }

// startFilterWithReservation updates the session's reservation, and returns a predicate for the
// tasks that may start.
func (m *Machine) startFilterWithReservation(s *session) func(*Task) bool {
	free := m.freeResources(s)
	if len(s.resources) == 0 {
		s.clearReservation()
		return func(t *Task) bool { return t.Crashes < crashesBeforeSolo && len(t.needs) == 0 }
	}
	large, keyAllows := m.currentReservation(s)
	s.clearReservation()
	small := m.nextTaskPerQueue(s, func(t *Task) bool { return len(t.needs) > 0 && free.covers(t.needs) },
		func(t *Task, running runningCounts) bool { return m.canStart(s, t, running) })
	if large == nil {
		large, keyAllows = m.chooseReservation(s, small), true
	}
	if large == nil {
		return func(t *Task) bool { return t.Crashes < crashesBeforeSolo && free.covers(t.needs) }
	}
	s.reserved, s.reservedTask = true, large.ID
	urgent := slices.DeleteFunc(small, func(t *Task) bool { return !m.outranks(s, t, large) })
	if len(urgent) == 0 && keyAllows && free.covers(large.needs) && m.canStart(s, large, m.countRunning()) {
		return func(t *Task) bool { return t == large }
	}
	return func(t *Task) bool {
		return (t.Crashes < crashesBeforeSolo && len(t.needs) == 0) || slices.Contains(urgent, t)
	}
}

// comparesByPriority reports whether priority and age decide between two tasks, rather than the
// weights of their queues.
func (s *session) comparesByPriority(a, b *Task) bool {
	return a.Queue == b.Queue || s.shares.virtualTimes == nil
}

func (m *Machine) outranks(s *session, a, b *Task) bool {
	return s.comparesByPriority(a, b) && m.agedPriority(a) > m.agedPriority(b)
}

// nextTaskPerQueue returns the first matching task of each of the session's queues. It skips tasks
// that must run alone.
func (m *Machine) nextTaskPerQueue(s *session, match func(*Task) bool, canStart func(*Task, runningCounts) bool) (all []*Task) {
	for _, q := range s.queues {
		if t := m.nextTaskWith(s, func(t *Task) bool { return t.Queue == q.GetQueue() && t.Crashes < crashesBeforeSolo && match(t) }, canStart); t != nil {
			all = append(all, t)
		}
	}
	return all
}

// couldRun reports whether the session could run a ready task if no limit and no other task
// prevented it.
func (m *Machine) couldRun(s *session, t *Task) bool {
	return s.serves(t.Queue) && m.hasSlotFor(s, t.Queue) && !m.queues[t.Queue].paused && !m.isQueueHeld(m.queues[t.Queue]) && s.hasLabels(t.Require) && m.usableResources(s).covers(t.needs) && s.caps.canRun(t) && !m.avoidsSession(t, s)
}

// keyAllowsStart reports whether the limits of its concurrency key allow a task to start.
func (m *Machine) keyAllowsStart(t *Task, running runningCounts) bool {
	q := m.queues[t.Queue]
	return t.Key == "" || (running[[2]string{q.name, t.Key}] < m.keyLimit(q, t.Key) && m.allowKeyRate(q, t.Key, false))
}

// currentReservation returns the task for which a session's resources are reserved now, or nil.
// That is the first startable task with the same labels and resource needs as the task that was
// originally reserved.
//
// If concurrency keys block all such tasks, keyAllows is false. The reservation then lasts only
// while the original task's key is rate limited, or is in use in this session, and is not held.
func (m *Machine) currentReservation(s *session) (t *Task, keyAllows bool) {
	t = m.tasks[s.reservedTask]
	if t == nil || t.State != Ready || t.Crashes >= crashesBeforeSolo || len(t.needs) == 0 || !m.couldRun(s, t) {
		return nil, false
	}
	alike := func(o *Task) bool {
		return o.Queue == t.Queue && o.Crashes < crashesBeforeSolo && maps.Equal(o.needs, t.needs) && maps.Equal(labelSet(o.Require), labelSet(t.Require)) &&
			slices.Equal(o.avoidedSessions, t.avoidedSessions) && (len(t.avoidedSessions) == 0 || (o.Kind == t.Kind && o.Program == t.Program))
	}
	if first := m.nextTaskWith(s, alike, func(o *Task, running runningCounts) bool {
		return s.caps.canRun(o) && m.keyAllowsStart(o, running) && m.kindAllowsStart(o) && !m.isThrottled(o)
	}); first != nil {
		return first, true
	}
	keyRunsHere := slices.ContainsFunc(m.heldTasks(s), func(o *Task) bool { return o.Queue == t.Queue && o.Key == t.Key })
	if t.Key != "" && !m.showsKeyHold(m.queues[t.Queue], t.Key) && (keyRunsHere || !m.allowKeyRate(m.queues[t.Queue], t.Key, false)) {
		return t, false
	}
	return nil, false
}

func labelSet(labels []*fsmpb.Label) map[[2]string]bool {
	set := make(map[[2]string]bool)
	for _, l := range labels {
		set[[2]string{l.GetKey(), l.GetValue()}] = true
	}
	return set
}

// chooseReservation returns a task that does not fit into the session's free resources and for
// which the session should now be reserved, or nil. small holds, for each queue, the first task
// that does fit.
func (m *Machine) chooseReservation(s *session, small []*Task) (best *Task) {
	free := m.freeResources(s)
	canStartSoon := func(t *Task, running runningCounts) bool {
		q := m.queues[t.Queue]
		next, _ := m.nextRateTime(q.settings.GetRate(), q.rateTime)
		if m.stoppedForOverfilling[q.name] != nil || m.waitsForCapacity(t) {
			return false
		}
		return m.couldRun(s, t) && running.hasCapacity(m, q, "") && m.keyAllowsStart(t, running) && m.kindAllowsStart(t) && next <= m.now+maxOvertakeTime
	}
	for _, t := range m.nextTaskPerQueue(s, func(t *Task) bool { return !free.covers(t.needs) }, canStartSoon) {
		settings := m.queues[t.Queue].settings
		switch {
		case m.now-t.Eligible < maxOvertakeTime:
		// No other task overtakes t, so it needs no reservation.
		case len(small) == 0 && t.Key == "" && settings.Rate == nil && settings.MaxRunning == nil:
		case slices.ContainsFunc(small, func(o *Task) bool { return s.comparesByPriority(o, t) && m.startsBefore(s, o, t) }):
		case (best == nil || m.startsBefore(s, t, best)) && m.isWorthReserving(s, t):
			best = t
		}
	}
	return best
}

// isWorthReserving reports whether a session should be reserved for a task. It should if no other
// session is reserved for that task. Otherwise it must expect to have enough free resources much
// sooner than the others. With n other sessions, its expected wait must be less than their shortest
// wait divided by 2^n.
func (m *Machine) isWorthReserving(s *session, t *Task) bool {
	var others []int64
	for _, o := range m.sessions {
		if o == s || o.reservedTask != t.ID {
			continue
		}
		if reserved, _ := m.currentReservation(o); reserved != nil {
			others = append(others, m.expectedWait(o, t))
		}
	}
	return len(others) == 0 || m.expectedWait(s, t) < slices.Min(others)>>len(others)
}

// expectedWait estimates how long it takes until a task fits into a session. It assumes that each
// attempt continues for as long as it has already run, or until its timeout if that comes first.
// The result is at least half a minute.
func (m *Machine) expectedWait(s *session, t *Task) int64 {
	remaining := func(o *Task) int64 { return min(m.now-o.Started, o.Deadline-m.now) }
	waits := []int64{maxOvertakeTime / 2}
	for _, o := range m.heldTasks(s) {
		waits = append(waits, max(remaining(o), maxOvertakeTime/2))
	}
	slices.Sort(waits)
	for _, wait := range waits {
		taken := m.stuckResources(s)
		for _, o := range m.heldTasks(s) {
			for name, n := range o.needs {
				if remaining(o) > wait {
					taken[name] += n
				}
			}
		}
		if s.resources.minus(taken).covers(t.needs) {
			return wait
		}
	}
	return slices.Max(waits)
}

// isLastStartReserved reports whether a queue's limits allow only one more start, and another
// session has freed its resources for a reserved task of that queue.
func (m *Machine) isLastStartReserved(s *session, q *queue, running runningCounts) bool {
	afterOne, _ := m.nextRateTime(q.settings.GetRate(), q.rateTime)
	_, secondToken := m.nextRateTime(q.settings.GetRate(), afterOne)
	if secondToken && (q.settings.MaxRunning == nil || running[[2]string{q.name}]+1 < int(q.settings.GetMaxRunning())) {
		return false
	}
	for _, o := range m.sessions {
		if o == s || o.reservedTask == 0 {
			continue
		}
		if t, keyAllows := m.currentReservation(o); keyAllows && t.Queue == q.name && m.freeResources(o).covers(t.needs) {
			return true
		}
	}
	return false
}

// checkReserved checks that a starting task takes no resources from the task for which the session
// is reserved, unless it has a higher priority or must run alone (S31).
func (m *Machine) checkReserved(s *session, t *Task) {
	large := m.tasks[s.reservedTask]
	if large != nil && t != large && len(t.needs) > 0 && t.Crashes < crashesBeforeSolo && m.agedPriority(t) <= m.agedPriority(large) {
		violatef("S31", "session %d is reserved for task %d, and starts task %d", s.id, large.ID, t.ID)
	}
}

// ReservedFor returns the task for which a session is reserved, or 0.
func (m *Machine) ReservedFor(session uint64) uint64 {
	if s := m.sessions[session]; s != nil {
		return s.reservedTask
	}
	return 0
}
