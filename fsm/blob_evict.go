package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/index"
)

// When a queue lacks room for blobs, finished tasks that have some are removed early: first those of the queue that holds
// the most (S52). A queue that holds less than the one that needs the room gives up nothing, because a full archive would
// not keep the values. Dead letters and what they need are never removed for room.

// evictionKey returns the place of a finished task among those that may make room, if it has one. A task that is kept for a
// retry is listed too, because its workflow or batch may be cancelled.
func evictionKey(t *Task, class recordClass) (_ index.Key, ok bool) {
	if t.Extras.IsPlain() || (t.Blobs() == nil && len(t.Steps().OwnedBlobs()) == 0) {
		return index.Key{}, false
	}
	key := index.Key{At: t.FinishedAt, ID: t.ID}
	if len(t.OutcomeBlobs()) > 0 {
		key.At = base.AddTime(key.At, KeepResultBlob)
	}
	return key, class == ordinaryRecord || (class == retryInput && (t.Extras.Called || t.Extras.Batch != 0))
}

// addEvictable adds a finished task to the spare ones, if it is one.
func (x *blobTable) addEvictable(t *Task, class recordClass) {
	if key, ok := evictionKey(t, class); ok {
		x.ensureEvictionLists(t.Queue)[class].Add(key)
		x.addEvictableLevel5(t, class, key)
	}
}

// removeEvictable is the inverse of addEvictable.
func (x *blobTable) removeEvictable(t *Task, class recordClass) {
	key, ok := evictionKey(t, class)
	if !ok {
		return
	}
	lists := x.ensureEvictionLists(t.Queue)
	lists[class].Remove(key)
	if lists[ordinaryRecord].Len()+lists[retryInput].Len() == 0 {
		delete(x.evictable, t.Queue)
	}
	x.removeEvictableLevel5(t, class, key)
}

// evictionLists are a queue's spare tasks, by when they can be removed.
type evictionLists [numRecordClasses]index.Sorted

func (x *blobTable) ensureEvictionLists(queue string) *evictionLists {
	if x.evictable[queue] == nil {
		x.evictable[queue] = new(evictionLists)
	}
	return x.evictable[queue]
}

// evictUntilFits removes spare tasks, within the entry's budget, until so many more bytes fit into a queue. It reports whether
// they do.
func (m *Machine) evictUntilFits(queue string, bytes int64, fits func(queue string, bytes int64) bool) bool {
	for !fits(queue, bytes) {
		t := m.nextEvictionVictim(queue, bytes)
		if t == nil || m.retention.hasWork() { // see retain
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

// nextEvictionVictim returns the task to remove next so that a queue gets room for so many bytes, or nil.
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

// firstEvictionVictim returns the first task that has to go for one of the listed ones, or nil.
func (m *Machine) firstEvictionVictim(lists *evictionLists, victimFor func(listed uint64) *Task) *Task {
	for _, class := range []recordClass{ordinaryRecord, retryInput} {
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

// evictionVictimFor returns the task whose removal frees a spare one, or nil if a retry still needs it.
func (m *Machine) evictionVictimFor(id uint64) *Task {
	t := m.retainingTask(id)
	if t != nil && (m.recordClassOf(t) == ordinaryRecord || m.isKeptForCancelledBatch(t)) {
		return t
	}
	return nil
}

// retainingTask returns a task itself, or the outermost cancelled workflow that keeps it for a retry; nil if another workflow does.
func (m *Machine) retainingTask(id uint64) *Task {
	t, _ := m.tasks.Get(id)
	for m.recordClassOf(t) == retryInput && t.IsChild() {
		t, _ = m.tasks.Get(t.Extras.Follows)
		if t == nil || t.State != Cancelled {
			return nil
		}
	}
	return t
}

// isKeptForCancelledBatch reports whether only the callback of a cancelled batch keeps a task for a retry.
func (m *Machine) isKeptForCancelledBatch(t *Task) bool {
	if m.recordClassOf(t) != retryInput || t.Extras.IsPlain() || m.retention.pinnedTasks[t.ID].strongest() != noPin {
		return false
	}
	b := m.batches.states[t.Extras.Batch]
	return b != nil && b.rec.cancelledAt != 0 && b.counts[Dead] == 0
}

// isEvictableToArchive reports whether a task makes room for a queue that holds more than its own. At level 6 it does if the
// archive takes it with its values.
func (m *Machine) isEvictableToArchive(t *Task) bool {
	if m.atLevel(feature.FairRetention) && !base.Mutated("S56c") {
		return false
	}
	policy := m.queueStates[t.Queue].policy()
	return policy.archivesNow(t, m.now) && policy.archivesValues()
}
