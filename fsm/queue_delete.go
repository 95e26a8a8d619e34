package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// deleteQueue removes a queue with its settings. It is refused while the queue has unfinished
// tasks, a schedule submits to it or an open batch has tasks for it, and while it keeps records
// unless they are to go, too: then ticks remove what exceeds the entry's budget, and the queue
// with the last one. It is also refused while an unfinished workflow reads one of the records. A session that serves the queue goes on doing so.
func (m *Machine) deleteQueue(c *fsmpb.DeleteQueue) Result {
	name := queueName(c.GetQueue())
	q := m.queueStates[name]
	erase := c.GetArchived() || c.GetRecords() && m.atLevel(feature.Erasures)
	if q == nil && erase {
		m.eraseQueue(name)
	}
	switch {
	case q == nil && c.GetArchived():
		return Result{Outcome: Accepted}
	case q == nil:
		return Result{Outcome: NoQueue}
	}
	unfinished, schedules := uint64(q.unfinishedCount())+m.countStagedForQueue(name), uint64(0)
	m.schedules.records.Scan(func(_ string, s *Schedule) bool {
		if queueName(s.Task.GetQueue()) == name {
			schedules++
		}
		return true
	})
	records := uint64(q.finishedCount())
	if unfinished+schedules > 0 || records > 0 && !c.GetRecords() {
		return Result{Outcome: QueueInUse, IDs: []uint64{unfinished, schedules, records}}
	}
	if q.readByCallers > 0 && m.atLevel(feature.OwnedResults) {
		return Result{Outcome: QueueInUse, IDs: []uint64{0, 0, 0, uint64(q.readByCallers)}}
	}
	if erase {
		m.eraseQueue(name)
	}
	rec := m.editQueue(q)
	rec.deleting, rec.paused, rec.retentionPaused = true, false, false
	m.replaceSettings(q, &fsmpb.QueueSettings{})
	m.trimDue(q)
	return Result{Outcome: Accepted, Count: records}
}

// finishDeletion removes a queue whose records are gone, unless it has got new tasks meanwhile: then it
// stays, with the records that belong to these. If it has records and no such task, the end of this entry
// is to change targets of a broadcast, and the next tick goes on.
func (m *Machine) finishDeletion(q *queueState) {
	switch {
	case q.unfinishedCount() > 0 || m.countStagedForQueue(q.rec.name) > 0:
		m.editQueue(q).deleting = false
		m.retention.indexQueue(q)
		m.updateIdle(q)
	case q.finishedCount() == 0:
		m.dropQueue(q)
	}
}

// IsDeletingQueue reports whether ticks are still removing the records of a deleted queue.
func (m *Machine) IsDeletingQueue() bool {
	for _, q := range m.queues.Scan {
		if q.deleting {
			return true
		}
	}
	return false
}

// countStagedForQueue counts the tasks of open batches that will go into a queue.
func (m *Machine) countStagedForQueue(name string) (n uint64) {
	if m.queueUsers[name] == 0 {
		return 0
	}
	m.batches.records.Scan(func(_ uint64, b *batchRecord) bool {
		for _, c := range b.chunks {
			for _, spec := range c.tasks {
				if b.committedAt == 0 && queueName(spec.GetQueue()) == name {
					n++
				}
			}
		}
		return true
	})
	return n
}
