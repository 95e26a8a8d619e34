package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Beside the limits of each queue there is one on the records of ended tasks over all queues, from
// level 2 on. Above it, the queue whose next record is due first loses that one: first those that
// exceed limits of their own, then by the end of the record's time, then by name. What may not be
// removed by the rules of one queue is not removed by this one. The limit applies to each class of
// records separately, so that neither successes nor dead letters can evict the other.

// setRetention sets how many records are kept over all queues. What is too much goes with the next
// tasks that end, and by ticks.
func (m *Machine) setRetention(c *fsmpb.SetRetention) Result {
	if c != nil && c.BlobBytes != nil {
		m.blobs.limit = *c.BlobBytes
	} else {
		m.retainCount = c.GetCount()
	}
	return Result{Outcome: Accepted, Count: m.RetainCount()}
}

// RetainCount returns how many records of ended tasks are kept over all queues. Unless somebody has
// set that, the queue that may keep the most can do so.
func (m *Machine) RetainCount() uint64 {
	if m.retainCount != 0 {
		return m.retainCount
	}
	return m.defaultRetainCount()
}

func (m *Machine) defaultRetainCount() uint64 {
	most := uint64(DefaultRetainAll)
	if it, ok := m.largeQueues.Max(); ok {
		most = max(most, uint64(it.at))
	}
	return most
}

// EndedTasks returns how many records of ended tasks the table has.
func (m *Machine) EndedTasks() (n int) {
	for _, kept := range m.kept {
		n += int(kept)
	}
	return n
}

// keepsTooMany reports whether there are more records of a class than are kept over all queues, and
// one that can be removed.
func (m *Machine) keepsTooMany(class recordClass) bool {
	return m.kept[class] > 0 && uint64(m.kept[class]) > m.RetainCount() &&
		m.atLevel(feature.ClusterRetention) && class != neededRecord && m.dueQueues[class].Len() > 0
}

// trimAll removes at most n records above what is kept over all queues, and returns how many.
func (m *Machine) trimAll(n int) (removed int) {
	for class := range recordClasses {
		for ; removed < n && m.keepsTooMany(class); removed++ {
			it, _ := m.dueQueues[class].Min()
			q := m.queueNamed(it.name)
			if q.kept[class].order.Len() == 0 { // a tick is to delete the queue
				break
			}
			m.trim(q, class)
			m.setTrimDue(q)
		}
	}
	return removed
}

// noteRetainCount notes whether a queue may keep more than all queues do by default.
func (m *Machine) noteRetainCount(q *queueState) {
	now := int64(0)
	if n := min(max(q.rec.settings.GetRetainCount(), q.rec.settings.GetRetainDeadCount()), 1<<63-1); n > DefaultRetainAll {
		now = int64(n)
	}
	if now == q.largeCount {
		return
	}
	if q.largeCount != 0 {
		m.largeQueues.Delete(dueName{at: q.largeCount, name: q.rec.name})
	}
	if now != 0 {
		m.largeQueues.Set(dueName{at: now, name: q.rec.name})
	}
	q.largeCount = now
}
