package fsm

import "github.com/taskraft/taskraft/fsm/internal/base"

// A worker of feature level 5 may keep a suspended handler in memory for a time that it announces,
// but it sends no reports about that handler. The task therefore wakes when that time has passed.

// MaxKeep is the longest time for which a worker of feature level 5 can keep a suspended handler in
// memory. Such a worker sends no reports about the handler, so the task wakes after that time.
const MaxKeep = 600 * Second

func (m *Machine) scheduleWakeAtHandlerExpiry(s *Steps, keep int64) {
	if !base.Mutated("S45") {
		s.WakeAt = base.AddTime(m.now, min(keep, MaxKeep))
	}
}
