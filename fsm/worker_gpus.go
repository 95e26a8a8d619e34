package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
)

// From feature level 4 on, an attempt that needs GPUs is told which of its worker's devices to use.
// No two handlers of a session get the same device (S32).

const (
	// GPU is the name of the resource for GPUs. It is the only resource whose units are assigned to
	// attempts individually, by device index.
	GPU = "gpu"
	// MaxGPUs is the largest number of GPUs for which a session's attempts get device indexes. A
	// session that declares more is assumed to count fractions of devices.
	MaxGPUs = 64
)

// assignGPUs gives t the lowest free GPU device indexes of the session in which it is about to
// start. The caller must have checked that the session has enough free resources for t. t must be a
// copy of the stored task.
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

// gpusInUse returns the GPUs that are assigned to the session's attempts, or to handlers that keep
// running although their attempts are no longer valid.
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

// areAttemptResourcesFree reports whether the resources and GPUs that t's last attempt was given
// are free in the session. A worker that reconnects can continue an attempt of its closed session
// only if they are.
func (m *Machine) areAttemptResourcesFree(s *sessionState, t *Task) bool {
	return s.countFitting(t.Needs(), 1) > 0 && (t.GPUs() == 0 || t.GPUs()&m.gpusInUse(s) == 0)
}
