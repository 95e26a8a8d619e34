package fsm

// stopGrace returns how long a task of the queue may stay Stopping.
func (q *queueState) stopGrace() int64 { return firstSet(nil, q.rec.settings.StopGrace, StopGrace) }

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
