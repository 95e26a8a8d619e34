package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/index"
)

// When a queue runs out of space for blobs, finished tasks that own blobs are evicted before their
// retention expires. Eviction starts with the queue that uses the most space. Dead letters, and the
// tasks that they need for a retry, are never evicted.
//
// A queue never evicts the tasks of a queue that uses less space than itself (S52). That holds even
// for tasks that would be archived, because a full archive may drop their blobs.

// blobEvictionKey returns the sort key of a finished task among the tasks that can be evicted to
// free their blobs. ok is false if the task is not a candidate for eviction. A child task or a
// batch's task that is retained for a possible retry is a candidate too, because it becomes
// evictable if its workflow or batch is cancelled later.
func blobEvictionKey(t *Task, class recordClass) (_ index.Key, ok bool) {
	if t.Extras.IsPlain() || (t.Blobs() == nil && len(t.Steps().OwnedBlobs()) == 0) {
		return index.Key{}, false
	}
	key := index.Key{At: t.FinishedAt, ID: t.ID}
	if len(t.OutcomeBlobs()) > 0 {
		key.At = base.AddTime(key.At, KeepResultBlob)
	}
	return key, class == ordinaryRecord || (class == keptForRetry && (t.Extras.Called || t.Extras.Batch != 0))
}

// addEvictable registers a finished task as a candidate for eviction when blob storage runs out. It
// ignores the tasks that blobEvictionKey rejects.
func (x *blobTable) addEvictable(t *Task, class recordClass) {
	if key, ok := blobEvictionKey(t, class); ok {
		x.ensureEvictionLists(t.Queue)[class].Add(key)
		x.addClusterWideEvictable(t, class, key)
	}
}

// removeEvictable is the inverse of addEvictable.
func (x *blobTable) removeEvictable(t *Task, class recordClass) {
	key, ok := blobEvictionKey(t, class)
	if !ok {
		return
	}
	lists := x.ensureEvictionLists(t.Queue)
	lists[class].Remove(key)
	if lists[ordinaryRecord].Len()+lists[keptForRetry].Len() == 0 {
		delete(x.evictableTasksByQueue, t.Queue)
	}
	x.removeClusterWideEvictable(t, class, key)
}

// evictionLists holds the finished tasks that may be evicted to free their blobs. It has one list
// for each record class, ordered by the time from which a task may be evicted.
type evictionLists [numRecordClasses]index.Sorted

func (x *blobTable) ensureEvictionLists(queue string) *evictionLists {
	if x.evictableTasksByQueue[queue] == nil {
		x.evictableTasksByQueue[queue] = new(evictionLists)
	}
	return x.evictableTasksByQueue[queue]
}

// evictUntilFits evicts finished tasks, within the entry's budget, until fits reports that the
// given number of additional bytes fits into a queue. It reports whether they fit.
func (m *Machine) evictUntilFits(queue string, bytes int64, fits func(queue string, bytes int64) bool) bool {
	for !fits(queue, bytes) {
		t := m.nextEvictionVictim(queue, bytes)
		// While records are still being moved between retention lists, a task that looks evictable
		// may in fact be needed.
		if t == nil || m.retention.hasWork() {
			return false
		}
		m.evictForBlobs(t)
	}
	return true
}

// evictForBlobs removes a finished task, and frees its blobs.
func (m *Machine) evictForBlobs(t *Task) {
	q := m.queueStates[t.Queue]
	m.discardRecord(q, t, TrimBytes)
	m.retention.indexQueue(q)
	m.blobs.dropUnowned(m.now)
}

// nextEvictionVictim returns the next task to evict so that a queue can store the given number of
// additional bytes, or nil.
func (m *Machine) nextEvictionVictim(queue string, bytes int64) *Task {
	wanted := m.blobs.accounts.chargedBytes(queue) + bytes
	for account := range m.blobs.accounts.bySize.Scan {
		lists := m.blobs.evictableTasksByQueue[account.queue]
		if lists == nil {
			continue
		}
		t := m.firstEvictionVictim(lists, m.evictionVictimFor)
		if t != nil && (account.queue == queue || account.bytes > wanted || m.isEvictableToArchive(t) || base.Mutated("S52b")) {
			return t
		}
	}
	return nil
}

// firstEvictionVictim returns the first task that can be evicted now to free blobs, or nil. It
// examines the candidates in lists, each at the cost of one unit of the entry's budget. victimFor
// maps a candidate's id to the task to evict, which may be a workflow that retains the candidate.
func (m *Machine) firstEvictionVictim(lists *evictionLists, victimFor func(listed uint64) *Task) *Task {
	for _, class := range []recordClass{ordinaryRecord, keptForRetry} {
		for it := range lists[class].From(index.Key{}) {
			if it.At > m.now || m.workBudget <= 0 {
				break
			}
			m.workBudget--
			t := victimFor(it.ID)
			if t == nil || !isTrimmable(t) {
				continue
			}
			if q := m.queueStates[t.Queue].rec; !q.retentionPaused && !q.deleting {
				return t
			}
		}
	}
	return nil
}

// evictionVictimFor returns the task that must be evicted to free the blobs of the finished task
// with the given id. That is either the task itself, or a cancelled workflow for which the task is
// retained. It returns nil if a retry still needs the task.
func (m *Machine) evictionVictimFor(id uint64) *Task {
	t := m.retainingTask(id)
	if t != nil && (m.recordClassOf(t) == ordinaryRecord || m.isKeptForCancelledBatch(t)) {
		return t
	}
	return nil
}

// retainingTask returns the topmost workflow for whose retry the task with the given id is
// retained. A finished child task can be retained for a retry of the workflow that started it. That
// workflow can in turn be a child that is retained in the same way.
//
// It returns the task itself if no workflow retains it. It returns nil if one of the retaining
// workflows is not cancelled.
func (m *Machine) retainingTask(id uint64) *Task {
	t, _ := m.tasks.Get(id)
	for m.recordClassOf(t) == keptForRetry && t.IsChild() {
		t, _ = m.tasks.Get(t.Extras.Follows)
		if t == nil || t.State != Cancelled {
			return nil
		}
	}
	return t
}

// isKeptForCancelledBatch reports whether t is retained only for its cancelled batch, whose
// follow-up tasks would need t's record if a retry completed the batch.
func (m *Machine) isKeptForCancelledBatch(t *Task) bool {
	if m.recordClassOf(t) != keptForRetry || t.Extras.IsPlain() || m.retention.pinnedTasks[t.ID].strongest() != noPin {
		return false
	}
	b := m.batches.states[t.Extras.Batch]
	return b != nil && b.rec.cancelledAt != 0 && b.taskCountByState[Dead] == 0
}

// isEvictableToArchive reports whether t may be evicted to make room for a queue that uses more
// blob space than t's own queue. That is allowed only at feature level 6, and only if the archive
// stores t with its payload and results.
func (m *Machine) isEvictableToArchive(t *Task) bool {
	if m.atLevel(feature.FairRetention) && !base.Mutated("S56c") {
		return false
	}
	policy := m.queueStates[t.Queue].policy()
	return policy.archivesNow(t, m.now) && policy.archivesValues()
}
