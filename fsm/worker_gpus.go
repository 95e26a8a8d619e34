package fsm

import (
	"math/bits"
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

// GPUs is a set of a session's GPUs: bit i stands for number i.
type GPUs uint64

// Numbers returns the GPUs of the set in ascending order; nil if it is empty.
func (g GPUs) Numbers() (out []uint32) {
	for ; g != 0; g &= g - 1 {
		out = append(out, uint32(bits.TrailingZeros64(uint64(g))))
	}
	return out
}

func (t *Task) gpus() GPUs {
	if t.Extras.Plain() {
		return 0
	}
	return t.Extras.GPUs
}

// giveGPUs gives t, a copy that is about to start in the session, the lowest free numbers. There are
// enough, because its needs fit.
func (m *Machine) giveGPUs(s *sessionState, t *Task) {
	i := slices.IndexFunc(t.needs(), func(a Amount) bool { return a.Name == GPU })
	if i < 0 || !m.atLevel(feature.GPUs) {
		return
	}
	var given GPUs
	if s.rec.Has[s.indexOfAmount(GPU)].N <= MaxGPUs {
		free := ^m.gpusInUse(s)
		for range t.needs()[i].N {
			given |= free & -free
			free &= free - 1
		}
	}
	t.editExtras().GPUs = given
}

// gpusInUse returns the GPUs of the session's attempts, and of its handlers that do not return.
func (m *Machine) gpusInUse(s *sessionState) (used GPUs) {
	for _, id := range s.held.All() {
		t, _ := m.tasks.Get(id)
		used |= t.gpus()
	}
	for _, k := range s.rec.Keeps {
		used |= k.GPUs
	}
	return used
}

// mayRestore reports whether the session still has what a lost attempt was given.
func (m *Machine) mayRestore(s *sessionState, t *Task) bool {
	return s.fitting(t.needs(), 1) > 0 && (t.gpus() == 0 || t.gpus()&m.gpusInUse(s) == 0)
}
