package fsm

import "github.com/taskraft/taskraft/fsm/feature"

// Monitoring reports the counters of at most MaxNamedQueues queues by name, and those of all other
// queues as one sum. No counter may jump when queues are created or removed. Therefore it is
// decided at a queue's creation whether it is named, and the sum keeps the counts of removed
// queues. Every master reports the same values.

// queueTotals holds the sums of the counters of several queues.
type queueTotals struct{ submitted, trimmed uint64 }

// markNamedQueue marks a new queue as named, if there are fewer than MaxNamedQueues named queues.
func (m *Machine) markNamedQueue(q *queueState) {
	if m.atLevel(feature.NamedQueues) && m.namedQueueCount < MaxNamedQueues {
		m.editQueue(q).named = true
		m.namedQueueCount++
	}
}

// countUnnamed adds to the combined counters of the queues that monitoring does not report by name.
// It does nothing if q is reported by name.
func (m *Machine) countUnnamed(q *queueState, submitted, trimmed uint64) {
	if m.atLevel(feature.NamedQueues) && !q.rec.named {
		m.unnamedQueueTotals.submitted += submitted
		m.unnamedQueueTotals.trimmed += trimmed
	}
}

// UnnamedTotals returns the combined counters of the queues that monitoring does not report by
// name: how many tasks were ever submitted to them, and how many of their records retention has
// removed.
func (m *Machine) UnnamedTotals() (submitted, trimmed uint64) {
	return m.unnamedQueueTotals.submitted, m.unnamedQueueTotals.trimmed
}

// RemovedTotals is like UnnamedTotals for all queues that have been removed.
func (m *Machine) RemovedTotals() (submitted, trimmed uint64) {
	return m.removedQueueTotals.submitted, m.removedQueueTotals.trimmed
}
