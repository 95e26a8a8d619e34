package fsm

import "github.com/taskraft/taskraft/fsm/internal/index"

// This file has the rules for blob storage below feature level 6. All queues draw on one
// cluster-wide limit, and even the upload of a running attempt can be rejected. The oldest
// evictable task is evicted first, whatever its queue.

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

// admitBlobWithoutShares implements admitBlob below feature level 6, where there is one limit for
// all queues instead of a share for each.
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
