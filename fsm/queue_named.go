package fsm

import "github.com/taskraft/taskraft/fsm/feature"

// Monitoring shows the counters of at most MaxNamedQueues queues by name, and those of all others
// as one sum. While queues come and go, neither may jump: so it is decided when a queue is made
// whether it is one of them, and the sum goes on counting what removed queues had. Every master
// shows the same.

// queueTotals are counters of several queues.
type queueTotals struct{ submitted, trimmed uint64 }

// markNamedQueue decides whether a new queue is counted by name.
func (m *Machine) markNamedQueue(q *queueState) {
	if m.atLevel(feature.NamedQueues) && m.namedQueueCount < MaxNamedQueues {
		m.editQueue(q).named = true
		m.namedQueueCount++
	}
}

// countUnnamed adds to the sum if the queue is not counted by name.
func (m *Machine) countUnnamed(q *queueState, submitted, trimmed uint64) {
	if m.atLevel(feature.NamedQueues) && !q.rec.named {
		m.unnamedQueueTotals.submitted += submitted
		m.unnamedQueueTotals.trimmed += trimmed
	}
}

// UnnamedTotals returns how many tasks were ever submitted to queues that are not Named, and how
// many of their records were trimmed.
func (m *Machine) UnnamedTotals() (submitted, trimmed uint64) {
	return m.unnamedQueueTotals.submitted, m.unnamedQueueTotals.trimmed
}

// RemovedTotals is the same for queues that are gone.
func (m *Machine) RemovedTotals() (submitted, trimmed uint64) {
	return m.removedQueueTotals.submitted, m.removedQueueTotals.trimmed
}
