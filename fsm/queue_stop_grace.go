package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// stopGrace returns how long a task of the queue may stay Stopping.
func (q *queueState) stopGrace() int64 { return firstSet(nil, q.rec.settings.StopGrace, StopGrace) }

// applyNewStopGrace moves the deadlines of the queue's Stopping tasks after its grace period has
// changed from oldGrace. An operator can thereby hold back or release a retry during an incident.
func (m *Machine) applyNewStopGrace(q *queueState, oldGrace int64) {
	if q.stopGrace() == oldGrace {
		return
	}
	stopping := &fsmpb.TaskFilter{Queue: q.rec.name, States: []uint32{uint32(Stopping)}}
	for _, old := range slices.Collect(m.Find(stopping, 0)) {
		if old.IsHeldBySession() { // a broadcast has no attempt of its own
			t := *old
			t.EditAttempt().Deadline += q.stopGrace() - oldGrace
			m.put(q, old, &t)
		}
	}
}

// notStoppedError is the error of a timed-out attempt whose worker has not confirmed the stop within
// the grace period.
const notStoppedError = "the handler did not stop within the queue's stop grace, and may overlap later attempts"

// StopGraceOf returns a queue's setting stop_grace, or 0 if it is unset or the queue does not exist.
func (m *Machine) StopGraceOf(queue string) int64 {
	if q := m.queueStates[queue]; q != nil {
		return q.rec.settings.GetStopGrace()
	}
	return 0
}

// StopGraces returns the setting stop_grace of each queue that has it. The map is never nil.
func (m *Machine) StopGraces() map[string]int64 {
	graces := make(map[string]int64)
	for name, q := range m.queueStates { // order-free: the result is a map
		if grace := q.rec.settings.GetStopGrace(); grace != 0 {
			graces[name] = grace
		}
	}
	return graces
}
