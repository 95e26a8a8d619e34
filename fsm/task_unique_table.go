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
	// newestDeletedIDByKeySlot maps each bucket of unique keys (Task.KeySlot, Task.ScopedKeySlot) to the id of its
	// newest deleted task. See task_deleted.go.
	newestDeletedIDByKeySlot ordered.Map[uint64, uint64]

	// The remaining fields are indexes, which snapshots omit.
	// The tasks that currently hold unique keys are indexed twice, because one key can be in use in any
	// number of scopes.
	holderIDsByKeyHash, holderIDByScopedKeyHash index.HashTable
	// the tasks that no longer hold their unique key, but could still run or be retried
	formerHolderIDsByKey   map[string]*index.IDSet
	finishedTasksByKeyHash index.Sorted // the finished tasks that have a unique key, in the order of finishedKey
}

func newUniqueKeyTable() uniqueKeyTable {
	return uniqueKeyTable{
		newestDeletedIDByKeySlot: ordered.NewMap[uint64, uint64](),
		formerHolderIDsByKey:     make(map[string]*index.IDSet),
	}
}

// uniqueKeySnapshot is the uniqueKeyTable's part of a Snapshot.
type uniqueKeySnapshot struct{ newestDeletedIDByKeySlot ordered.Map[uint64, uint64] }

// snapshot returns a copy of the replicated fields in constant time.
func (x *uniqueKeyTable) snapshot() uniqueKeySnapshot {
	return uniqueKeySnapshot{ordered.Copy(x.newestDeletedIDByKeySlot)}
}

func (s uniqueKeySnapshot) addToMeta(meta *fsmpb.Meta) {
	meta.DeletedKeys = flattenPairs(s.newestDeletedIDByKeySlot)
}

func (x *uniqueKeyTable) loadMeta(meta *fsmpb.Meta) {
	loadPairs(x.newestDeletedIDByKeySlot, meta.DeletedKeys)
}

// indexTask updates the indexes when t replaces old, which may be record.Absent.
func (x *uniqueKeyTable) indexTask(old, t *Task) {
	x.updateFormerHolderIndex(old, t)
	x.updateFinishedTaskIndex(old, t)
	x.updateHolderIndexes(old, t)
}

// holderIndexFor returns the index that has the holders which q matches, and their hash in it.
func (x *uniqueKeyTable) holderIndexFor(q KeyQuery) (*index.HashTable, index.Hash) {
	if scope, ok := q.Scope(); ok {
		return &x.holderIDByScopedKeyHash, x.holderIDByScopedKeyHash.HashKey(q.Key) ^ index.Hash(scope.Hash())
	}
	return &x.holderIDsByKeyHash, x.holderIDsByKeyHash.HashKey(q.Key)
}

// indexHolder adds the holder of a key to the indexes if holds is set, and otherwise removes it.
func (x *uniqueKeyTable) indexHolder(key string, scope KeyScope, id uint64, holds bool) {
	for _, q := range [...]KeyQuery{{Key: key}, KeyQuery{Key: key}.In(scope)} {
		if table, hash := x.holderIndexFor(q); holds {
			table.Add(hash, id)
		} else {
			table.Remove(hash, id)
		}
	}
}

// updateHolderIndexes updates the indexes of the holders when t replaces old. Either task may be
// record.Absent.
func (x *uniqueKeyTable) updateHolderIndexes(old, t *Task) {
	oldKey, newKey := heldUniqueKey(old), heldUniqueKey(t)
	if oldKey == newKey && (oldKey == "" || old.KeyScope() == t.KeyScope()) {
		return
	}
	if oldKey != "" {
		x.indexHolder(oldKey, old.KeyScope(), old.ID, false)
	}
	if newKey != "" {
		x.indexHolder(newKey, t.KeyScope(), t.ID, true)
	}
}

// removeTask updates the indexes for the removal of a finished task.
func (x *uniqueKeyTable) removeTask(t *Task) {
	x.updateFormerHolderIndex(t, &record.Absent)
	x.updateFinishedTaskIndex(t, &record.Absent)
	x.updateHolderIndexes(t, &record.Absent)
}

// updateFinishedTaskIndex updates the index of the finished tasks that have a unique key, when t
// replaces old. Either task may be record.Absent.
func (x *uniqueKeyTable) updateFinishedTaskIndex(old, t *Task) {
	switch was, is := isFinishedAndHasUniqueKey(old), isFinishedAndHasUniqueKey(t); {
	case was == is:
	case is:
		x.finishedTasksByKeyHash.Add(finishedKey(t.Extras.UniqueKey, t.ID))
	default:
		x.finishedTasksByKeyHash.Remove(finishedKey(old.Extras.UniqueKey, old.ID))
	}
}

func isFinishedAndHasUniqueKey(t *Task) bool {
	return t.State.Terminal() && t.Extras != nil && t.Extras.UniqueKey != ""
}

// finishedKey returns an index key that sorts tasks by the hash of their unique key, and then
// newest first.
func finishedKey(uniqueKey string, id uint64) index.Key {
	return index.Key{At: int64(base.Hash(0).Text(uniqueKey) >> 1), ID: math.MaxInt64 - id}
}

// updateFormerHolderIndex updates the index of the tasks that no longer hold their unique key but
// could still run, when t replaces old. Either task may be record.Absent.
func (x *uniqueKeyTable) updateFormerHolderIndex(old, t *Task) {
	switch was, is := isFormerHolder(old), isFormerHolder(t); {
	case was == is:
	case is:
		if x.formerHolderIDsByKey[t.Extras.UniqueKey] == nil {
			x.formerHolderIDsByKey[t.Extras.UniqueKey] = new(index.IDSet)
		}
		x.formerHolderIDsByKey[t.Extras.UniqueKey].Add(t.ID)
	default:
		ids := x.formerHolderIDsByKey[old.Extras.UniqueKey]
		ids.Remove(old.ID)
		if ids.Len() == 0 {
			delete(x.formerHolderIDsByKey, old.Extras.UniqueKey)
		}
	}
}

// recordDeletion records the deletion of a task with this Task.KeySlot. It ignores slot 0.
func (x *uniqueKeyTable) recordDeletion(slot uint32, id uint64) {
	if newest, _ := x.newestDeletedIDByKeySlot.Get(uint64(slot)); slot != 0 && id > newest {
		x.newestDeletedIDByKeySlot.Set(uint64(slot), id)
	}
}
