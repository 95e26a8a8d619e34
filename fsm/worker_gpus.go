package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
)

// From level 4 on, the amount named GPU is more than counted: a session's GPUs are numbered, and each
// attempt that needs some gets numbers that no other handler of the session has (S32).

const (
	// GPU is the name of the amount whose units are numbered.
	GPU = "gpu"
	// MaxGPUs is the most that are numbered. A session with more counts fractions, not devices.
	MaxGPUs = 64
)

// assignGPUs gives t, a copy that is about to start in the session, the lowest free numbers. There are
// enough, because its needs fit.
func (m *Machine) assignGPUs(s *sessionState, t *Task) {
	i := slices.IndexFunc(t.Needs(), func(a Amount) bool { return a.Name == GPU })
	if i < 0 || !m.atLevel(feature.GPUs) {
		return
	}
	var assigned GPUs
	if s.rec.Has[s.indexOfAmount(GPU)].N <= MaxGPUs {
		free := ^m.gpusInUse(s)
		for range t.Needs()[i].N {
			assigned |= free & -free
			free &= free - 1
		}
	}
	t.EditExtras().GPUs = assigned
}

// gpusInUse returns the GPUs of the session's attempts, and of its handlers that do not return.
func (m *Machine) gpusInUse(s *sessionState) (used GPUs) {
	for _, id := range s.held.All() {
		t, _ := m.tasks.Get(id)
		used |= t.GPUs()
	}
	for _, k := range s.rec.Keeps {
		used |= k.GPUs
	}
	return used
}

// hasResourcesToRestore reports whether the session still has what a lost attempt was given.
func (m *Machine) hasResourcesToRestore(s *sessionState, t *Task) bool {
	return s.countFitting(t.Needs(), 1) > 0 && (t.GPUs() == 0 || t.GPUs()&m.gpusInUse(s) == 0)
}
