package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// From level 2 on, there is a cluster-wide limit on the records of finished tasks, in addition to
// the limits of each queue. Above that limit, queueToTrim chooses the queue that loses its next
// record. A record that the rules of its queue protect is protected from this limit too. The limit
// applies to each class of records separately, so that neither successes nor dead letters can evict
// the other.

// setRetention sets the cluster-wide limit on blob bytes if c has one, and otherwise the limit on
// retained records. Excess records are removed as further tasks finish, and by ticks.
func (m *Machine) setRetention(c *fsmpb.SetRetention) Result {
	if c != nil && c.BlobBytes != nil {
		m.blobs.configuredLimitBytes = *c.BlobBytes
	} else {
		m.retention.maxCount = c.GetCount()
	}
	return Result{Outcome: Accepted, Count: m.RetainCount()}
}

// RetainCount returns the cluster-wide limit on the records of finished tasks. Unless it has been
// set explicitly, it is DefaultRetainAll or the highest limit of a single queue, whichever is
// greater.
func (m *Machine) RetainCount() uint64 {
	if m.retention.maxCount != 0 {
		return m.retention.maxCount
	}
	return m.retention.defaultMaxCount()
}

// FinishedTasks returns how many records of finished tasks the state holds.
func (m *Machine) FinishedTasks() (n int) {
	for _, count := range m.retention.counts {
		n += int(count)
	}
	return n
}

// exceedsClusterRetention reports whether the records of a class exceed the cluster-wide limit, and
// at least one of them can be removed.
func (m *Machine) exceedsClusterRetention(class recordClass) bool {
	return m.retention.counts[class] > 0 && uint64(m.retention.counts[class]) > m.RetainCount() &&
		m.atLevel(feature.ClusterRetention) && class != pinnedRecord && m.retention.queuesByNextRemoval[class].Len() > 0
}

// trimCluster removes at most n records that exceed the cluster-wide limit, and returns how many it
// has removed.
func (m *Machine) trimCluster(n int) (removed int) {
	for class := range numRecordClasses {
		for ; removed < n && m.exceedsClusterRetention(class); removed++ {
			q := m.queueToTrim(class)
			if q.retentionLists[class].removalOrder.Len() == 0 { // the queue is empty and waits for a tick to delete it
				break
			}
			m.trimNext(q, class)
			m.retention.indexQueue(q)
		}
	}
	return removed
}

// queueToTrim chooses the queue from which to remove a record, when the records of one category,
// such as dead letters, exceed the cluster-wide limit. Queues that exceed their own limits come
// first, and then those with an expired record.
//
// Otherwise it chooses the queue with the most records, because a queue within its fair share of
// the limit must lose no task to another queue (S56). Below feature level 7, it chooses the queue
// whose next record expires first instead.
func (m *Machine) queueToTrim(class recordClass) *queueState {
	first := m.retention.queuesByNextRemoval[class][0]
	if first.key <= m.now || !m.atLevel(feature.FairRetention) || base.Mutated("S56b") {
		return first.queue
	}
	return m.retention.longestQueues[class][0].queue
}
