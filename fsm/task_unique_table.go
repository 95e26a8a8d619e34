package fsm

import (
	"math"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// uniqueKeyTable finds tasks by their unique keys.
type uniqueKeyTable struct {
	lastDeleted ordered.Map[uint64, uint64] // Task.KeySlot → the newest deleted task; see task_deleted.go

	// Indexes.
	holders       index.HashTable         // the hash of a key → the task that holds it
	olderVersions map[string]*index.IDSet // key → the tasks that have released it and could run again
	finished      index.Sorted            // the finished tasks that have a key; see finishedKey
}

func newUniqueKeyTable() uniqueKeyTable {
	return uniqueKeyTable{
		lastDeleted:   ordered.NewMap[uint64, uint64](),
		olderVersions: make(map[string]*index.IDSet),
	}
}

// uniqueKeySnapshot is the uniqueKeyTable's part of a Snapshot.
type uniqueKeySnapshot struct{ lastDeleted ordered.Map[uint64, uint64] }

// snapshot returns a copy of the replicated fields in constant time.
func (x *uniqueKeyTable) snapshot() uniqueKeySnapshot {
	return uniqueKeySnapshot{ordered.Copy(x.lastDeleted)}
}

func (s uniqueKeySnapshot) addToMeta(meta *fsmpb.Meta) {
	meta.DeletedKeys = flattenPairs(s.lastDeleted)
}

func (x *uniqueKeyTable) loadMeta(meta *fsmpb.Meta) { loadPairs(x.lastDeleted, meta.DeletedKeys) }

// indexTask updates the indexes when t replaces old, which may be record.Absent.
func (x *uniqueKeyTable) indexTask(old, t *Task) {
	x.indexVersion(old, t)
	x.indexFinished(old, t)
	oldKey, newKey := heldUniqueKey(old), heldUniqueKey(t)
	switch {
	case oldKey == newKey:
	case newKey != "":
		x.holders.Add(x.holders.HashKey(newKey), t.ID)
	default:
		x.holders.Remove(x.holders.HashKey(oldKey), t.ID)
	}
}

// removeTask updates the indexes for the removal of a finished task.
func (x *uniqueKeyTable) removeTask(t *Task) {
	x.indexVersion(t, &record.Absent)
	x.indexFinished(t, &record.Absent)
}

// indexFinished updates finished when t replaces old. Either task may be record.Absent.
func (x *uniqueKeyTable) indexFinished(old, t *Task) {
	switch was, is := hasFinishedWithKey(old), hasFinishedWithKey(t); {
	case was == is:
	case is:
		x.finished.Add(finishedKey(t.Extras.UniqueKey, t.ID))
	default:
		x.finished.Remove(finishedKey(old.Extras.UniqueKey, old.ID))
	}
}

func hasFinishedWithKey(t *Task) bool {
	return t.State.Terminal() && t.Extras != nil && t.Extras.UniqueKey != ""
}

// finishedKey returns an index key that sorts tasks by the hash of their unique key, and then
// newest first.
func finishedKey(uniqueKey string, id uint64) index.Key {
	return index.Key{At: int64(base.Hash(0).Text(uniqueKey) >> 1), ID: math.MaxInt64 - id}
}

// indexVersion updates olderVersions when t replaces old. Either task may be record.Absent.
func (x *uniqueKeyTable) indexVersion(old, t *Task) {
	switch was, is := isOlderVersion(old), isOlderVersion(t); {
	case was == is:
	case is:
		if x.olderVersions[t.Extras.UniqueKey] == nil {
			x.olderVersions[t.Extras.UniqueKey] = new(index.IDSet)
		}
		x.olderVersions[t.Extras.UniqueKey].Add(t.ID)
	default:
		ids := x.olderVersions[old.Extras.UniqueKey]
		ids.Remove(old.ID)
		if ids.Len() == 0 {
			delete(x.olderVersions, old.Extras.UniqueKey)
		}
	}
}

// recordDeletion records the deletion of a task with this Task.KeySlot. It ignores slot 0.
func (x *uniqueKeyTable) recordDeletion(slot uint32, id uint64) {
	if newest, _ := x.lastDeleted.Get(uint64(slot)); slot != 0 && id > newest {
		x.lastDeleted.Set(uint64(slot), id)
	}
}
