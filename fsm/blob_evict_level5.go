package fsm

import "github.com/taskraft/taskraft/fsm/internal/index"

// Below level 6, all queues share one limit for blobs, the uploads of attempts can be rejected too,
// and the oldest evictable task of any queue is evicted first.

func (x *blobTable) addClusterWideEvictable(t *Task, class recordClass, key index.Key) {
	if class == ordinaryRecord || t.Extras.Called {
		x.allEvictable[class].Add(key)
	}
}

func (x *blobTable) removeClusterWideEvictable(t *Task, class recordClass, key index.Key) {
	if class == ordinaryRecord || t.Extras.Called {
		x.allEvictable[class].Remove(key)
	}
}

// admitBlobWithoutShares implements admitBlob below level 6.
func (m *Machine) admitBlobWithoutShares(bytes int64, fromAttempt bool) bool {
	limit := m.blobs.limitBytes()
	if fromAttempt {
		limit += limit / 4
	}
	if bytes > limit {
		return false
	}
	victimFor := func(id uint64) *Task {
		if t := m.retainingTask(id); t != nil && m.recordClassOf(t) == ordinaryRecord {
			return t
		}
		return nil
	}
	for m.blobs.usedBytes+bytes > limit {
		t := m.firstEvictionVictim(&m.blobs.allEvictable, victimFor)
		if t == nil || m.retention.hasWork() {
			return false
		}
		m.evictForBlobs(t)
	}
	return true
}
