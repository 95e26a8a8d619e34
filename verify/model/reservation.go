package model

import (
	"maps"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// From level 4 on a session is reserved for a large task, as docs/guides/routing.md describes it.

func (s *session) stopMakingRoom() { s.makesRoom, s.roomFor = false, 0 }

// besideReserved decides which task the session is reserved for, and returns which tasks may start.
func (m *Machine) besideReserved(s *session) func(*Task) bool {
	free := m.free(s)
	if len(s.amounts) == 0 {
		s.stopMakingRoom()
		return func(t *Task) bool { return t.Crashes < soloAfter && len(t.needs) == 0 }
	}
	large, keyOpen := m.reservedFor(s)
	s.stopMakingRoom()
	small := m.firstOfEach(s, func(t *Task) bool { return len(t.needs) > 0 && free.cover(t.needs) },
		func(t *Task, running usage) bool { return m.fits(s, t, running) })
	if large == nil {
		large, keyOpen = m.reserve(s, small), true
	}
	if large == nil {
		return func(t *Task) bool { return t.Crashes < soloAfter && free.cover(t.needs) }
	}
	s.makesRoom, s.roomFor = true, large.ID
	urgent := slices.DeleteFunc(small, func(t *Task) bool { return !m.outranks(s, t, large) })
	if len(urgent) == 0 && keyOpen && free.cover(large.needs) && m.fits(s, large, m.usage()) {
		return func(t *Task) bool { return t == large }
	}
	return func(t *Task) bool { return t.Crashes < soloAfter && len(t.needs) == 0 || slices.Contains(urgent, t) }
}

// comparable reports whether priorities and ages decide between two tasks, not the weights of queues.
func (s *session) comparable(a, b *Task) bool { return a.Queue == b.Queue || s.shares.turn == nil }

func (m *Machine) outranks(s *session, a, b *Task) bool {
	return s.comparable(a, b) && m.agedPriority(a) > m.agedPriority(b)
}

// firstOfEach returns the first task of each of the session's queues, among those that may run beside
// others.
func (m *Machine) firstOfEach(s *session, match func(*Task) bool, fits func(*Task, usage) bool) (all []*Task) {
	for _, q := range s.queues {
		if t := m.firstOf(s, func(t *Task) bool { return t.Queue == q.GetQueue() && t.Crashes < soloAfter && match(t) }, fits); t != nil {
			all = append(all, t)
		}
	}
	return all
}

// suits reports whether the session could run a ready task, if no limit and no other task were in the way.
func (m *Machine) suits(s *session, t *Task) bool {
	return s.serves(t.Queue) && !m.queues[t.Queue].paused && s.has(t.Require) && m.usable(s).cover(t.needs) && s.can.runs(t) && !m.shuns(t, s)
}

// keyOpen reports whether the limits of its concurrency key let a task start.
func (m *Machine) keyOpen(t *Task, running usage) bool {
	q := m.queues[t.Queue]
	return t.Key == "" || running[[2]string{q.name, t.Key}] < m.keyLimit(q, t.Key) && m.keyToken(q, t.Key, false)
}

// reservedFor returns the task that the session's reservation is for by now: the first with the same
// labels and needs. If their keys hold them all back, it lasts only while the key lacks a token or is in
// use in this session.
func (m *Machine) reservedFor(s *session) (t *Task, keyOpen bool) {
	t = m.tasks[s.roomFor]
	if t == nil || t.State != Ready || t.Crashes >= soloAfter || len(t.needs) == 0 || !m.suits(s, t) {
		return nil, false
	}
	alike := func(o *Task) bool {
		return o.Queue == t.Queue && o.Crashes < soloAfter && maps.Equal(o.needs, t.needs) && maps.Equal(labelSet(o.Require), labelSet(t.Require)) &&
			slices.Equal(o.shunned, t.shunned) && (len(t.shunned) == 0 || o.Kind == t.Kind && o.Program == t.Program)
	}
	if first := m.firstOf(s, alike, func(o *Task, running usage) bool { return s.can.runs(o) && m.keyOpen(o, running) && !m.waitsForPace(o) }); first != nil {
		return first, true
	}
	here := slices.ContainsFunc(m.holding(s), func(o *Task) bool { return o.Queue == t.Queue && o.Key == t.Key })
	if t.Key != "" && (here || !m.keyToken(m.queues[t.Queue], t.Key, false)) {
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

// reserve returns the task for which a reservation begins, if any. small are the first tasks that fit.
func (m *Machine) reserve(s *session, small []*Task) (best *Task) {
	free := m.free(s)
	soon := func(t *Task, running usage) bool {
		q := m.queues[t.Queue]
		next, _ := m.earned(q.set.GetRate(), q.earned)
		if m.overfed[q.name] != nil || m.waitsForRoom(t) {
			return false
		}
		return m.suits(s, t) && running.room(m, q, "") && m.keyOpen(t, running) && next <= m.now+smallFirst
	}
	for _, t := range m.firstOfEach(s, func(t *Task) bool { return !free.cover(t.needs) }, soon) {
		set := m.queues[t.Queue].set
		switch {
		case m.now-t.Eligible < smallFirst:
		case len(small) == 0 && t.Key == "" && set.Rate == nil && set.MaxRunning == nil: // nothing overtakes it
		case slices.ContainsFunc(small, func(o *Task) bool { return s.comparable(o, t) && m.startsBefore(s, o, t) }):
		case (best == nil || m.startsBefore(s, t, best)) && m.worthReserving(s, t):
			best = t
		}
	}
	return best
}

// worthReserving reports whether a session is the first for a task, or expects room in less than half the
// time of one other session, a quarter of that of two, and so on.
func (m *Machine) worthReserving(s *session, t *Task) bool {
	var others []int64
	for _, o := range m.sessions {
		if o == s || o.roomFor != t.ID {
			continue
		}
		if still, _ := m.reservedFor(o); still != nil {
			others = append(others, m.expectedWait(o, t))
		}
	}
	return len(others) == 0 || m.expectedWait(s, t) < slices.Min(others)>>len(others)
}

// expectedWait is how long a session needs until a task fits, if each attempt runs for as long again, or
// until its timeout. It is at least half a minute.
func (m *Machine) expectedWait(s *session, t *Task) int64 {
	left := func(o *Task) int64 { return min(m.now-o.Started, o.Deadline-m.now) }
	waits := []int64{smallFirst / 2}
	for _, o := range m.holding(s) {
		waits = append(waits, max(left(o), smallFirst/2))
	}
	slices.Sort(waits)
	for _, wait := range waits {
		taken := m.keptIn(s)
		for _, o := range m.holding(s) {
			for name, n := range o.needs {
				if left(o) > wait {
					taken[name] += n
				}
			}
		}
		if s.amounts.without(taken).cover(t.needs) {
			return wait
		}
	}
	return slices.Max(waits)
}

// lastStartKept reports whether the limits of a queue allow only one more start, and another session has
// made room for a task of that queue.
func (m *Machine) lastStartKept(s *session, q *queue, running usage) bool {
	afterOne, _ := m.earned(q.set.GetRate(), q.earned)
	_, secondToken := m.earned(q.set.GetRate(), afterOne)
	if secondToken && (q.set.MaxRunning == nil || running[[2]string{q.name}]+1 < int(q.set.GetMaxRunning())) {
		return false
	}
	for _, o := range m.sessions {
		if o == s || o.roomFor == 0 {
			continue
		}
		if t, keyOpen := m.reservedFor(o); keyOpen && t.Queue == q.name && m.free(o).cover(t.needs) {
			return true
		}
	}
	return false
}

// checkReserved checks a start against what a reservation promises (S31): no task takes resources from
// the large one, unless it has a higher priority or must run alone.
func (m *Machine) checkReserved(s *session, t *Task) {
	large := m.tasks[s.roomFor]
	if large != nil && t != large && len(t.needs) > 0 && t.Crashes < soloAfter && m.agedPriority(t) <= m.agedPriority(large) {
		breach("S31", "session %d is reserved for task %d, and starts task %d", s.id, large.ID, t.ID)
	}
}

// ReservedFor returns the task that a session is reserved for; 0: none.
func (m *Machine) ReservedFor(session uint64) uint64 {
	if s := m.sessions[session]; s != nil {
		return s.roomFor
	}
	return 0
}
