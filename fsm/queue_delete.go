package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// deleteQueue removes a queue and its settings. It is rejected in these cases:
//   - the queue has unfinished tasks, a schedule submits to it, or an open batch has tasks for it. A
//     finished task whose callbacks wait for room counts as unfinished;
//   - the queue retains records of finished tasks, and c.Records is not set;
//   - an unfinished workflow reads one of the records.
//
// Later ticks remove the records that exceed the entry's budget, and remove the queue with its last
// record. A session that serves the queue continues to do so.
func (m *Machine) deleteQueue(c *fsmpb.DeleteQueue) Result {
	name := queueName(c.GetQueue())
	q := m.queueStates[name]
	erase := c.GetArchived() || (c.GetRecords() && m.atLevel(feature.Erasures))
	if q == nil && erase {
		m.eraseQueue(name)
	}
	switch {
	case q == nil && c.GetArchived():
		return Result{Outcome: Accepted}
	case q == nil:
		return Result{Outcome: NoQueue}
	}
	unfinished := uint64(q.unfinishedCount()+q.owingFollowUpCount) + m.countStagedForQueue(name)
	schedules := uint64(0)
	m.schedules.records.Scan(func(_ string, s *Schedule) bool {
		if queueName(s.Task.GetQueue()) == name {
			schedules++
		}
		return true
	})
	records := uint64(q.finishedCount())
	if unfinished+schedules > 0 || (records > 0 && !c.GetRecords()) {
		return Result{Outcome: QueueInUse, IDs: []uint64{unfinished, schedules, records}}
	}
	if q.neededChildResults > 0 && m.atLevel(feature.OwnedResults) {
		return Result{Outcome: QueueInUse, IDs: []uint64{0, 0, 0, uint64(q.neededChildResults)}}
	}
	if erase {
		m.eraseQueue(name)
	}
	m.editQueue(q).deleting = true
	m.resumeQueue(q)
	m.replaceSettings(q, &fsmpb.QueueSettings{})
	m.trimDue(q)
	return Result{Outcome: Accepted, Count: records}
}

// finishDeletion is called when a queue that is being deleted has no removable records left. There
// are three cases:
//   - If the queue has received new tasks meanwhile, the deletion ends. The queue stays, with the
//     records that belong to those tasks.
//   - If the queue has no records, it is removed.
//   - Otherwise the remaining records wait for a broadcast, whose per-worker tasks are updated at
//     the end of this entry. The next tick continues the deletion.
func (m *Machine) finishDeletion(q *queueState) {
	switch {
	case q.unfinishedCount()+q.owingFollowUpCount > 0 || m.countStagedForQueue(q.rec.name) > 0:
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

// countStagedForQueue counts the tasks of open batches that will be added to a queue.
func (m *Machine) countStagedForQueue(name string) (n uint64) {
	if m.refCountByQueue[name] == 0 {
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
