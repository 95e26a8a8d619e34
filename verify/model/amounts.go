package model

import "github.com/taskraft/taskraft/fsm/fsmpb"

// maxOvertakeTime is how long tasks that need less may start before one that comes first and does not fit.
const maxOvertakeTime = minute

// resources are what a task needs, or a session has, by name.
type resources map[string]uint64

func toResources(in []*fsmpb.Amount) resources {
	out := make(resources)
	for _, a := range in {
		if a.GetAmount() > 0 {
			out[a.GetName()] = a.GetAmount()
		}
	}
	return out
}

// covers reports whether there is enough for a task.
func (a resources) covers(needs resources) bool {
	for name, n := range needs {
		if a[name] < n {
			return false
		}
	}
	return true
}

// minus returns what is left after some is taken; there may be less than that.
func (a resources) minus(taken resources) resources {
	left := make(resources)
	for name, n := range a {
		left[name] = n - min(n, taken[name])
	}
	return left
}

// freeResources is what the session's attempts leave of what it has.
func (m *Machine) freeResources(s *session) resources { return s.resources.minus(m.takenResources(s)) }

// usableResources is what a session would have for a task if all others in it had ended: handlers that do not
// return keep theirs.
func (m *Machine) usableResources(s *session) resources {
	if len(s.stuck) == 0 {
		return s.resources
	}
	return s.resources.minus(m.stuckResources(s))
}

// takenResources is what the session's attempts take, and those that it has lost but whose handlers do not return.
func (m *Machine) takenResources(s *session) resources {
	taken := m.stuckResources(s)
	for _, t := range m.heldTasks(s) {
		for name, n := range t.needs {
			taken[name] += n
		}
	}
	return taken
}

func (m *Machine) stuckResources(s *session) resources {
	stuck, held := make(resources), make(map[uint64]bool)
	if len(s.stuck) == 0 {
		return stuck
	}
	for _, t := range m.heldTasks(s) {
		held[t.Fence] = true
	}
	for _, fence := range s.stuck {
		for name, n := range s.stuckNeeds[fence] {
			if !held[fence] {
				stuck[name] += n
			}
		}
	}
	return stuck
}

// setStuck notes which handlers do not return. Of those that the session still holds it is known what
// they took.
func (m *Machine) setStuck(s *session, fences []uint64) {
	needs, gpus := make(map[uint64]resources), make(map[uint64][]uint32)
	for _, fence := range fences {
		needs[fence], gpus[fence] = s.stuckNeeds[fence], s.stuckGPUs[fence]
		for _, t := range m.heldTasks(s) {
			if t.Fence == fence {
				needs[fence], gpus[fence] = t.needs, t.GPUs
			}
		}
	}
	s.stuck, s.stuckNeeds, s.stuckGPUs = fences, needs, gpus
}

// startFilter returns which tasks may start beside what the session runs. If the first of those that need
// amounts does not fit, smaller ones go on for a while. Then one session of the queue makes room for
// it, and starts only tasks that need nothing.
func (m *Machine) startFilter(s *session) func(*Task) bool {
	if m.level >= 4 {
		return m.startFilterWithReservation(s)
	}
	free := m.freeResources(s)
	small := m.nextTask(s, func(t *Task) bool { return t.Crashes < soloAfter && len(t.needs) > 0 && free.covers(t.needs) })
	large := m.nextTask(s, func(t *Task) bool { return t.Crashes < soloAfter && !free.covers(t.needs) })
	waited := large != nil && m.now-large.Eligible >= maxOvertakeTime && (small == nil || m.startsBefore(s, large, small))
	s.reserved = waited && (s.reserved || small != nil && !m.hasReservedSession(large.Queue))
	return func(t *Task) bool {
		return t.Crashes < soloAfter && (len(t.needs) == 0 || !s.reserved && free.covers(t.needs))
	}
}

func (m *Machine) hasReservedSession(queue string) bool {
	for _, s := range m.sessions {
		if s.reserved && s.serves(queue) {
			return true
		}
	}
	return false
}

// checkResources: no session holds more than it has (S9), unless its process has said since that it has
// less.
func (m *Machine) checkResources() {
	usesResources := make(map[uint64]bool) // the sessions that hold a task which needs something
	for _, t := range m.live {
		if len(t.needs) > 0 && t.isHeld() {
			usesResources[t.Session] = true
		}
	}
	for _, s := range m.sessions {
		var taken resources
		if usesResources[s.id] || len(s.stuck) > 0 {
			taken = m.takenResources(s)
		}
		if usesResources[s.id] {
			m.checkGPUs(s)
		}
		fits := s.resources.covers(taken)
		if s.resourcesShrank = s.resourcesShrank && !fits; !fits && !s.resourcesShrank {
			violatef("S9", "session %d runs tasks that need %v, and has %v", s.id, taken, s.resources)
		}
	}
}
