package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
)

// From level 4 on, the GPUs of a session are not only counted but also numbered. Each attempt that
// needs GPUs gets numbers that no other handler of the session has (S32).

const (
	// GPU is the name of the resource whose units are numbered.
	GPU = "gpu"
	// MaxGPUs is the largest number of GPUs that are numbered. A session that declares more is
	// assumed to count fractions of devices.
	MaxGPUs = 64
)

// assignGPUs gives the lowest free GPU numbers to t, a draft that is about to start in the session.
// There are enough, because its needs fit.
func (m *Machine) assignGPUs(s *sessionState, t *Task) {
	i := slices.IndexFunc(t.Needs(), func(a Amount) bool { return a.Name == GPU })
	if i < 0 || !m.atLevel(feature.GPUs) {
		return
	}
	var assigned GPUs
	if s.rec.Has[s.resourceIndex(GPU)].N <= MaxGPUs {
		free := ^m.gpusInUse(s)
		for range t.Needs()[i].N {
			assigned |= free & -free
			free &= free - 1
		}
	}
	t.EditExtras().GPUs = assigned
}

// gpusInUse returns the GPUs of the session's attempts and of its stuck handlers.
func (m *Machine) gpusInUse(s *sessionState) (used GPUs) {
	for _, id := range s.taskIDByFence.All() {
		t, _ := m.tasks.Get(id)
		used |= t.GPUs()
	}
	for _, k := range s.rec.Keeps {
		used |= k.GPUs
	}
	return used
}

// areAttemptResourcesFree reports whether the resources and GPUs that a lost attempt was given are
// still free in the session.
func (m *Machine) areAttemptResourcesFree(s *sessionState, t *Task) bool {
	return s.countFitting(t.Needs(), 1) > 0 && (t.GPUs() == 0 || t.GPUs()&m.gpusInUse(s) == 0)
}
