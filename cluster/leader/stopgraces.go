package leader

import (
	"maps"

	"github.com/taskraft/taskraft/fsm"
)

// Assignments tell workers their queue's stop grace. They are encoded without the state's lock, so
// the leader keeps an immutable copy of that setting for all queues that have it.

// loadStopGraces copies the stop graces of all queues. The caller must hold State.mu.
func (e *Engine) loadStopGraces(m *fsm.Machine) {
	graces := m.StopGraces()
	e.stopGraces.Store(&graces)
}

// updateStopGrace copies the stop grace of a queue that has been changed or removed. The caller
// must hold State.mu for writing.
func (e *Engine) updateStopGrace(m *fsm.Machine, queue string) {
	grace := m.StopGraceOf(queue)
	if grace == e.StopGrace(queue) {
		return
	}
	graces := maps.Clone(*e.stopGraces.Load())
	graces[queue] = grace
	if grace == 0 {
		delete(graces, queue)
	}
	e.stopGraces.Store(&graces)
}

// StopGrace returns a queue's setting stop_grace in nanoseconds, or 0 if it is unset. It is up to
// date only on the leader.
func (e *Engine) StopGrace(queue string) int64 {
	if graces := e.stopGraces.Load(); graces != nil {
		return (*graces)[queue]
	}
	return 0
}
