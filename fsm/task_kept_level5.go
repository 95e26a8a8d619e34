package fsm

import "github.com/taskraft/taskraft/fsm/internal/base"

// This file supports workers that were built for feature level 5. When such a worker suspends a
// workflow, it announces how long it will keep the handler in memory. It sends no later reports
// about that handler, so the workflow is woken when the announced time has passed.

// MaxKeep is the longest time for which a worker of feature level 5 can keep a suspended handler in
// memory. Such a worker sends no reports about the handler, so the task wakes after that time.
const MaxKeep = 600 * Second

func (m *Machine) scheduleWakeAtHandlerExpiry(s *Steps, keep int64) {
	if !base.Mutated("S45") {
		s.WakeAt = base.AddTime(m.now, min(keep, MaxKeep))
	}
}
