package model

import "github.com/taskraft/taskraft/fsm/fsmpb"

// maxOvertakeTime is how long smaller tasks may overtake an earlier task that does not fit.
const maxOvertakeTime = minute

// resources maps resource names to the amounts that a task needs or a session has.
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

// covers reports whether a has at least the needed amount of every resource.
func (a resources) covers(needs resources) bool {
	for name, n := range needs {
		if a[name] < n {
			return false
		}
	}
	return true
}

// minus subtracts taken from a. No amount falls below 0.
func (a resources) minus(taken resources) resources {
	left := make(resources)
	for name, n := range a {
		left[name] = n - min(n, taken[name])
	}
	return left
}

// freeResources returns the session's resources that no attempt or stuck handler uses.
func (m *Machine) freeResources(s *session) resources { return s.resources.minus(m.takenResources(s)) }

// usableResources returns the resources that a session would have free if all its attempts
// finished. Stuck handlers do not release theirs.
func (m *Machine) usableResources(s *session) resources {
	if len(s.stuck) == 0 {
		return s.resources
	}
	return s.resources.minus(m.stuckResources(s))
}

// takenResources returns the resources that the session's attempts and its stuck handlers use.
func (m *Machine) takenResources(s *session) resources {
	taken := m.stuckResources(s)
	for _, t := range m.heldTasks(s) {
		for name, n := range t.needs {
			taken[name] += n
		}
	}
	return taken
}

// stuckResources returns the resources of the stuck handlers whose attempts the session no longer
// holds.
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

// setStuck records the fencing tokens of the handlers that do not return. If the session still
// holds such an attempt, setStuck also records its resources and GPUs, which stay in use after the
// attempt is lost.
func (m *Machine) setStuck(s *session, fences []uint64) {
	// From feature level 7 on, the stuck handlers of a polling worker do not affect assignments.
	if s.pull && m.level >= 7 {
		fences = nil
	}
	needs, gpus := make(map[uint64]resources), make(map[uint64][]uint32)
	for _, fence := range fences {
		needs[fence], gpus[fence] = s.stuckNeeds[fence], s.stuckGPUs[fence]
		for _, t := range m.heldTasks(s) {
			if t.Fence == fence {
				needs[fence], gpus[fence] = t.needs, t.GPUs
			}
		}
	}
	s.stuck = fences
	s.stuckNeeds = needs
	s.stuckGPUs = gpus
}

// startFilter returns a predicate for the tasks that may start alongside the session's running
// tasks. If the first task that needs resources does not fit, smaller tasks overtake it for
// maxOvertakeTime. Then one session of the queue is reserved for that task, and starts only tasks
// that need no resources. From feature level 4 on, startFilterWithReservation decides instead.
func (m *Machine) startFilter(s *session) func(*Task) bool {
	if m.level >= 4 {
		return m.startFilterWithReservation(s)
	}
	free := m.freeResources(s)
	small := m.nextTask(s, func(t *Task) bool { return t.Crashes < crashesBeforeSolo && len(t.needs) > 0 && free.covers(t.needs) })
	large := m.nextTask(s, func(t *Task) bool { return t.Crashes < crashesBeforeSolo && !free.covers(t.needs) })
	waited := large != nil && m.now-large.Eligible >= maxOvertakeTime && (small == nil || m.startsBefore(s, large, small))
	s.reserved = waited && (s.reserved || (small != nil && !m.hasReservedSession(large.Queue)))
	return func(t *Task) bool {
		return t.Crashes < crashesBeforeSolo && (len(t.needs) == 0 || (!s.reserved && free.covers(t.needs)))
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

// checkResources checks that no session uses more resources than it has (S9). A session is exempt
// while its excess is due to its worker having reported fewer resources.
func (m *Machine) checkResources() {
	usesResources := make(map[uint64]bool) // the sessions that hold a task that needs resources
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
		s.resourcesShrank = s.resourcesShrank && !fits
		if !fits && !s.resourcesShrank {
			violatef("S9", "session %d runs tasks that need %v, and has %v", s.id, taken, s.resources)
		}
	}
}
