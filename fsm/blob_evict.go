package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/index"
)

// When a queue runs out of space for blobs, finished tasks that own blobs are evicted before their
// retention expires, starting with the queue that uses the most space (S52). A queue that uses less
// than the queue in need loses no tasks, because a full archive would not retain their values. Dead
// letters, and the tasks that they need for a retry, are never evicted.

// blobEvictionKey returns a finished task's key in the eviction lists, or false if the task does not
// belong there. A task that is retained for a retry is listed too, because its workflow or batch
// may be cancelled later.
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

// addEvictable adds a finished task to the eviction lists, if it belongs there.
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
		delete(x.evictable, t.Queue)
	}
	x.removeClusterWideEvictable(t, class, key)
}

// evictionLists holds the finished tasks that may be evicted to free their blobs. It has one list
// for each record class, ordered by the time from which a task may be evicted.
type evictionLists [numRecordClasses]index.Sorted

func (x *blobTable) ensureEvictionLists(queue string) *evictionLists {
	if x.evictable[queue] == nil {
		x.evictable[queue] = new(evictionLists)
	}
	return x.evictable[queue]
}

// evictUntilFits evicts finished tasks, within the entry's budget, until fits reports that the
// given number of additional bytes fits into a queue. It reports whether they fit.
func (m *Machine) evictUntilFits(queue string, bytes int64, fits func(queue string, bytes int64) bool) bool {
	for !fits(queue, bytes) {
		t := m.nextEvictionVictim(queue, bytes)
		if t == nil || m.retention.hasWork() { // the record classes are not final while a relisting is pending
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
		lists := m.blobs.evictable[account.queue]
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

// firstEvictionVictim returns the first task that can be evicted now, or nil. victimFor maps a
// listed task to the task that must be removed to free it. Each listed task that is examined costs
// one unit of the entry's budget.
func (m *Machine) firstEvictionVictim(lists *evictionLists, victimFor func(listed uint64) *Task) *Task {
	for _, class := range []recordClass{ordinaryRecord, keptForRetry} {
		for it := range lists[class].From(index.Key{}) {
			if it.At > m.now || m.budget <= 0 {
				break
			}
			m.budget--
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

// evictionVictimFor returns the task that must be removed to free the listed task id, or nil if a
// retry still needs the listed task.
func (m *Machine) evictionVictimFor(id uint64) *Task {
	t := m.retainingTask(id)
	if t != nil && (m.recordClassOf(t) == ordinaryRecord || m.isKeptForCancelledBatch(t)) {
		return t
	}
	return nil
}

// retainingTask returns the outermost cancelled workflow that retains the task id for a retry, or
// the task itself if no workflow retains it. It returns nil if a workflow that is not cancelled
// retains the task.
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

// isKeptForCancelledBatch reports whether t is retained for a retry only because of the callback of
// a cancelled batch.
func (m *Machine) isKeptForCancelledBatch(t *Task) bool {
	if m.recordClassOf(t) != keptForRetry || t.Extras.IsPlain() || m.retention.pinnedTasks[t.ID].strongest() != noPin {
		return false
	}
	b := m.batches.states[t.Extras.Batch]
	return b != nil && b.rec.cancelledAt != 0 && b.counts[Dead] == 0
}

// isEvictableToArchive reports whether t may be evicted for a queue that uses more blob space than
// t's own queue. This applies only at level 6, and only if the archive stores t with its values.
func (m *Machine) isEvictableToArchive(t *Task) bool {
	if m.atLevel(feature.FairRetention) && !base.Mutated("S56c") {
		return false
	}
	policy := m.queueStates[t.Queue].policy()
	return policy.archivesNow(t, m.now) && policy.archivesValues()
}
