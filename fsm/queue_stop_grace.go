package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// stopGrace returns how long t may stay Stopping in a queue with these settings.
func stopGrace(t *Task, settings *fsmpb.QueueSettings) int64 {
	if t.Supervised {
		return firstSet(nil, settings.StopGrace, SupervisedStopGrace)
	}
	return firstSet(nil, settings.StopGrace, StopGrace)
}

// applyNewStopGrace moves the deadlines of the queue's Stopping tasks after its settings have
// changed from oldSettings. An operator can thereby hold back or release a retry during an incident.
func (m *Machine) applyNewStopGrace(q *queueState, oldSettings *fsmpb.QueueSettings) {
	if q.rec.settings.GetStopGrace() == oldSettings.GetStopGrace() {
		return
	}
	stopping := &fsmpb.TaskFilter{Queue: q.rec.name, States: []uint32{uint32(Stopping)}}
	for _, old := range slices.Collect(m.Find(stopping, 0)) {
		shift := stopGrace(old, q.rec.settings) - stopGrace(old, oldSettings)
		if shift != 0 && old.IsHeldBySession() { // a broadcast has no attempt of its own
			t := *old
			t.EditAttempt().Deadline += shift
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
