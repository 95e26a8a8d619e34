package model

import "slices"

// maxNumberedGPUs is the largest number of GPUs for which a session's tasks get individual GPU
// numbers.
const maxNumberedGPUs = 64

// assignGPUs gives a starting task the lowest GPU numbers that no handler of the session uses.
func (m *Machine) assignGPUs(s *session, t *Task) {
	if m.level < 4 || t.needs["gpu"] == 0 {
		return
	}
	t.GPUs = nil
	for n := uint32(0); s.resources["gpu"] <= maxNumberedGPUs && uint64(len(t.GPUs)) < t.needs["gpu"]; n++ {
		if uint64(n) >= s.resources["gpu"] {
			violatef("S32", "session %d has %d GPUs, and task %d would get number %d", s.id, s.resources["gpu"], t.ID, n)
		}
		if !m.anyGPUInUse(s, []uint32{n}) {
			t.GPUs = append(t.GPUs, n)
		}
	}
}

// anyGPUInUse reports whether an attempt or a stuck handler of the session uses one of the GPUs.
func (m *Machine) anyGPUInUse(s *session, gpus []uint32) bool {
	if len(gpus) == 0 {
		return false
	}
	var used []uint32
	for _, t := range m.heldTasks(s) {
		used = append(used, t.GPUs...)
	}
	for _, stuck := range s.stuckGPUs {
		used = append(used, stuck...)
	}
	return slices.ContainsFunc(gpus, func(n uint32) bool { return slices.Contains(used, n) })
}

// checkGPUs checks that no two attempts of a session have the same GPU (S32).
func (m *Machine) checkGPUs(s *session) {
	owner := make(map[uint32]uint64)
	for _, t := range m.heldTasks(s) {
		for _, n := range t.GPUs {
			if other, taken := owner[n]; taken {
				violatef("S32", "tasks %d and %d both have GPU %d of session %d", other, t.ID, n, s.id)
			}
			owner[n] = t.ID
		}
	}
}
