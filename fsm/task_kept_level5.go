package fsm

import "github.com/taskraft/taskraft/fsm/internal/base"

// A worker of level 5 reports nothing about a handler that it keeps. Its task therefore wakes when the keep time lapses.

// MaxKeep is the longest keep time.
const MaxKeep = 600 * Second

func (m *Machine) wakeAfterKeep(s *Steps, keep int64) {
	if !base.Mutated("S45") {
		s.WakeAt = base.AddTime(m.now, min(keep, MaxKeep))
	}
}
