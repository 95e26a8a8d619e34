package fsm

import "github.com/taskraft/taskraft/fsm/internal/base"

// A worker of level 5 sends no reports about a handler that it keeps. Its task therefore wakes when
// the keep time lapses.

// MaxKeep is the longest time for which a worker of level 5, which sends no handler reports, can
// keep a handler.
const MaxKeep = 600 * Second

func (m *Machine) wakeWhenKeepTimeExpires(s *Steps, keep int64) {
	if !base.Mutated("S45") {
		s.WakeAt = base.AddTime(m.now, min(keep, MaxKeep))
	}
}
