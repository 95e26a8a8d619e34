package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/internal/base"
)

// A worker of level 5 reports nothing about a handler that it keeps. Its task therefore wakes when the keep time lapses.

// MaxKeep is the longest keep time.
const MaxKeep = 600 * Second

func (m *Machine) wakeAfterKeep(s *Steps, keep int64) {
	if !base.Mutated("S45") {
		s.WakeAt = base.AddTime(m.now, min(keep, MaxKeep))
	}
}

// keepLapsed reports whether the present attempt follows such a handler, and brings it no further.
func (t *Task) keepLapsed() bool {
	s := t.Steps()
	return !s.handler.reported && t.keeper() != nil && (t.Resumes() == 0 || s.handler.asked < s.handler.fence) &&
		!slices.ContainsFunc(s.unseenBy(s.handler.fence), func(d Step) bool { return d.Fence == 0 && d.LastFence < t.Fence })
}
