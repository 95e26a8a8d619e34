package fsm

import "github.com/taskraft/taskraft/fsm/feature"

// Monitoring reports the counters of at most MaxNamedQueues queues by name, and those of all other
// queues as one sum. No counter may jump when queues are created or removed. Therefore it is
// decided at a queue's creation whether it is named, and the sum keeps the counts of removed
// queues. Every master reports the same values.

// queueTotals holds the sums of the counters of several queues.
type queueTotals struct{ submittedCount, removedTaskCount uint64 }

// maybeReportQueueByName makes monitoring report a new queue's counters under the queue's name,
// unless it already does so for MaxNamedQueues queues.
func (m *Machine) maybeReportQueueByName(q *queueState) {
	if m.atLevel(feature.NamedQueues) && m.queuesReportedByNameCount < MaxNamedQueues {
		m.editQueue(q).isReportedByName = true
		m.queuesReportedByNameCount++
	}
}

// addToUnnamedQueueTotals adds submitted and removed tasks of q to the totals that monitoring
// reports for all queues that it does not list by name. It does nothing if q is listed by name.
func (m *Machine) addToUnnamedQueueTotals(q *queueState, submitted, trimmed uint64) {
	if m.atLevel(feature.NamedQueues) && !q.rec.isReportedByName {
		m.unnamedQueueTotals.submittedCount += submitted
		m.unnamedQueueTotals.removedTaskCount += trimmed
	}
}

// UnnamedTotals returns the combined counters of the queues that monitoring does not report by
// name: how many tasks were ever submitted to them, and how many of their records retention has
// removed.
func (m *Machine) UnnamedTotals() (submitted, trimmed uint64) {
	return m.unnamedQueueTotals.submittedCount, m.unnamedQueueTotals.removedTaskCount
}

// RemovedTotals is like UnnamedTotals for all queues that have been removed.
func (m *Machine) RemovedTotals() (submitted, trimmed uint64) {
	return m.removedQueueTotals.submittedCount, m.removedQueueTotals.removedTaskCount
}
