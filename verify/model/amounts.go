package model

import "github.com/taskraft/taskraft/fsm/fsmpb"

// smallFirst is how long tasks that need less may start before one that comes first and does not fit.
const smallFirst = minute

// amounts are what a task needs, or a session has, by name.
type amounts map[string]uint64

func amountsOf(in []*fsmpb.Amount) amounts {
	out := make(amounts)
	for _, a := range in {
		if a.GetAmount() > 0 {
			out[a.GetName()] = a.GetAmount()
		}
	}
	return out
}

// cover reports whether there is enough for a task.
func (a amounts) cover(needs amounts) bool {
	for name, n := range needs {
		if a[name] < n {
			return false
		}
	}
	return true
}

// without returns what is left after some is taken; there may be less than that.
func (a amounts) without(taken amounts) amounts {
	left := make(amounts)
	for name, n := range a {
		left[name] = n - min(n, taken[name])
	}
	return left
}

// free is what the session's attempts leave of what it has.
func (m *Machine) free(s *session) amounts { return s.amounts.without(m.takenIn(s)) }

// usable is what a session would have for a task if all others in it had ended: handlers that do not
// return keep theirs.
func (m *Machine) usable(s *session) amounts {
	if len(s.stuck) == 0 {
		return s.amounts
	}
	return s.amounts.without(m.keptIn(s))
}

// takenIn is what the session's attempts take, and those that it has lost but whose handlers do not return.
func (m *Machine) takenIn(s *session) amounts {
	taken := m.keptIn(s)
	for _, t := range m.holding(s) {
		for name, n := range t.needs {
			taken[name] += n
		}
	}
	return taken
}

func (m *Machine) keptIn(s *session) amounts {
	kept, held := make(amounts), make(map[uint64]bool)
	if len(s.stuck) == 0 {
		return kept
	}
	for _, t := range m.holding(s) {
		held[t.Fence] = true
	}
	for _, fence := range s.stuck {
		for name, n := range s.kept[fence] {
			if !held[fence] {
				kept[name] += n
			}
		}
	}
	return kept
}

// setStuck notes which handlers do not return. Of those that the session still holds it is known what
// they took.
func (m *Machine) setStuck(s *session, fences []uint64) {
	kept, gpus := make(map[uint64]amounts), make(map[uint64][]uint32)
	for _, fence := range fences {
		kept[fence], gpus[fence] = s.kept[fence], s.keptGPUs[fence]
		for _, t := range m.holding(s) {
			if t.Fence == fence {
				kept[fence], gpus[fence] = t.needs, t.GPUs
			}
		}
	}
	s.stuck, s.kept, s.keptGPUs = fences, kept, gpus
}

// beside returns which tasks may start beside what the session runs. If the first of those that need
// amounts does not fit, smaller ones go on for a while. Then one session of the queue makes room for
// it, and starts only tasks that need nothing.
func (m *Machine) beside(s *session) func(*Task) bool {
	if m.level >= 4 {
		return m.besideReserved(s)
	}
	free := m.free(s)
	small := m.first(s, func(t *Task) bool { return t.Crashes < soloAfter && len(t.needs) > 0 && free.cover(t.needs) })
	large := m.first(s, func(t *Task) bool { return t.Crashes < soloAfter && !free.cover(t.needs) })
	waited := large != nil && m.now-large.Eligible >= smallFirst && (small == nil || m.startsBefore(s, large, small))
	s.makesRoom = waited && (s.makesRoom || small != nil && !m.othersMakeRoom(large.Queue))
	return func(t *Task) bool {
		return t.Crashes < soloAfter && (len(t.needs) == 0 || !s.makesRoom && free.cover(t.needs))
	}
}

func (m *Machine) othersMakeRoom(queue string) bool {
	for _, s := range m.sessions {
		if s.makesRoom && s.serves(queue) {
			return true
		}
	}
	return false
}

// checkAmounts: no session holds more than it has (S9), unless its process has said since that it has
// less.
func (m *Machine) checkAmounts() {
	needy := make(map[uint64]bool) // the sessions that hold a task which needs something
	for _, t := range m.live {
		if len(t.needs) > 0 && t.held() {
			needy[t.Session] = true
		}
	}
	for _, s := range m.sessions {
		var taken amounts
		if needy[s.id] || len(s.stuck) > 0 {
			taken = m.takenIn(s)
		}
		if needy[s.id] {
			m.checkGPUs(s)
		}
		fits := s.amounts.cover(taken)
		if s.hadMore = s.hadMore && !fits; !fits && !s.hadMore {
			breach("S9", "session %d runs tasks that need %v, and has %v", s.id, taken, s.amounts)
		}
	}
}
