package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// Beside the limits of each queue there is one on the records of ended tasks over all queues, from
// level 2 on. Above it, queueToTrim chooses the queue that loses its next record. What may not be
// removed by the rules of one queue is not removed by this one. The limit applies to each class of
// records separately, so that neither successes nor dead letters can evict the other.

// setRetention sets how many records are kept over all queues. What is too much goes with the next
// tasks that end, and by ticks.
func (m *Machine) setRetention(c *fsmpb.SetRetention) Result {
	if c != nil && c.BlobBytes != nil {
		m.blobs.limit = *c.BlobBytes
	} else {
		m.retention.maxCount = c.GetCount()
	}
	return Result{Outcome: Accepted, Count: m.RetainCount()}
}

// RetainCount returns how many records of ended tasks are kept over all queues. Unless somebody has
// set that, the queue that may keep the most can do so.
func (m *Machine) RetainCount() uint64 {
	if m.retention.maxCount != 0 {
		return m.retention.maxCount
	}
	return m.retention.defaultMaxCount()
}

// FinishedTasks returns how many records of ended tasks the table has.
func (m *Machine) FinishedTasks() (n int) {
	for _, count := range m.retention.counts {
		n += int(count)
	}
	return n
}

// exceedsClusterRetention reports whether there are more records of a class than are kept over all queues, and
// one that can be removed.
func (m *Machine) exceedsClusterRetention(class recordClass) bool {
	return m.retention.counts[class] > 0 && uint64(m.retention.counts[class]) > m.RetainCount() &&
		m.atLevel(feature.ClusterRetention) && class != neededRecord && m.retention.dueQueues[class].Len() > 0
}

// trimCluster removes at most n records above what is kept over all queues, and returns how many.
func (m *Machine) trimCluster(n int) (removed int) {
	for class := range numRecordClasses {
		for ; removed < n && m.exceedsClusterRetention(class); removed++ {
			q := m.queueToTrim(class)
			if q.retained[class].order.Len() == 0 { // a tick is to delete the queue
				break
			}
			m.trimNext(q, class)
			m.retention.indexQueue(q)
		}
	}
	return removed
}

// queueToTrim returns the queue that loses a record of a class for the limit over all queues. Queues that exceed their own
// limits come first, and then those with an expired record. Otherwise it is the queue with the most records, so that no
// queue erases the tasks of a smaller one (S56). Below level 7, it is the queue whose next record expires first.
func (m *Machine) queueToTrim(class recordClass) *queueState {
	first := m.retention.dueQueues[class][0]
	if first.key <= m.now || !m.atLevel(feature.FairRetention) || base.Mutated("S56b") {
		return first.queue
	}
	return m.retention.longestQueues[class][0].queue
}
