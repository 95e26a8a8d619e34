package fsm

import (
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// batchTable holds the batches, including their staged and deferred tasks.
type batchTable struct {
	records       ordered.Map[uint64, *batchRecord] // by ID
	lastID        uint64                            // the latest ID that was issued
	snapshotEpoch uint64                            // incremented by each snapshot; a record of an earlier epoch is copied before it is modified

	// The remaining fields are indexes, which are derived from the records.
	states     map[uint64]*batchState     // by ID
	byRequest  map[batchRequestKey]uint64 // idempotency key → batch
	byDropTime dueIndex                   // ordered by the time at which a batch is dropped
	// evictionCandidates orders the committed batches by the time at which they are dropped. They
	// can be dropped early to make room for a new batch.
	evictionCandidates  dueIndex
	byResultReleaseTime dueIndex // ordered by the time at which a batch releases its results
	// batchesWithWork holds the batches that have tasks left to create or cancel. Ticks do that
	// work.
	batchesWithWork ordered.Map[uint64, *batchState]
	totalStagedSize stagedSize // the total over all batches

	stagedByQueue   map[string]int64 // staged bytes by queue; see chunkQueue
	stagedByCreator map[uint64]int64 // staged bytes by token number
}

func newBatchTable() batchTable {
	return batchTable{
		records:         ordered.NewMap[uint64, *batchRecord](),
		snapshotEpoch:   1,
		states:          make(map[uint64]*batchState),
		byRequest:       make(map[batchRequestKey]uint64),
		batchesWithWork: ordered.NewMap[uint64, *batchState](),

		stagedByQueue:   make(map[string]int64),
		stagedByCreator: make(map[uint64]int64),
	}
}

// hasWork reports whether ticks have to continue creating or cancelling the tasks of a batch.
func (x *batchTable) hasWork() bool { return x.batchesWithWork.Len() > 0 }

// nextDeadline returns when the next batch is dropped or releases its results, or 0.
func (x *batchTable) nextDeadline() int64 {
	return base.Earliest(x.byDropTime.next(), x.byResultReleaseTime.next())
}

// add adds a batch. The caller must then call Machine.reindexBatch.
func (x *batchTable) add(rec *batchRecord) *batchState {
	b := &batchState{rec: rec}
	x.records.Set(rec.id, rec)
	x.states[rec.id] = b
	if rec.requestID != "" {
		x.byRequest[rec.requestKey()] = rec.id
	}
	return b
}

// edit returns the batch's writable record, after copying it if a snapshot shares it.
func (x *batchTable) edit(b *batchState) *batchRecord {
	if b.rec.snapshotEpoch != x.snapshotEpoch {
		c := *b.rec
		c.snapshotEpoch = x.snapshotEpoch
		b.rec = &c
		x.records.Set(c.id, b.rec)
	}
	return b.rec
}

// countStaged adds a batch's chunk to the staged sizes if sign is 1, and removes it if sign is -1.
func (x *batchTable) countStaged(b *batchState, c *batchChunk, sign int64) {
	x.totalStagedSize.tasks += sign * int64(len(c.tasks))
	x.totalStagedSize.bytes += sign * c.bytes
	addCount(x.stagedByQueue, chunkQueue(c.tasks), sign*c.bytes)
	addCount(x.stagedByCreator, b.rec.creator, sign*c.bytes)
}

// addCount adds delta to a count in a map, and deletes the key if the count becomes 0.
func addCount[K comparable](counts map[K]int64, key K, delta int64) {
	counts[key] += delta
	if counts[key] == 0 {
		delete(counts, key)
	}
}

// stagedUsage returns the staged bytes in total, for a queue, and for a token.
func (x *batchTable) stagedUsage(queue string, creator uint64) sharedUsage {
	return sharedUsage{total: x.totalStagedSize.bytes, usedByQueue: x.stagedByQueue[queue], usedByToken: x.stagedByCreator[creator]}
}

// indexTask updates the counters of a task's batch when the task's state changes. For a new task,
// old is &record.Absent.
func (x *batchTable) indexTask(old, t *Task) {
	b := x.states[t.Extras.Batch]
	if b == nil {
		return // the batch has been dropped
	}
	b.taskCountByState[t.State]++
	if old != &record.Absent {
		b.taskCountByState[old.State]--
	}
}

// isCancelling reports whether t belongs to a cancelled batch, but has not been cancelled by a tick
// yet. Such a task must not start.
func (x *batchTable) isCancelling(t *Task) bool {
	if t.Extras.IsPlain() || t.Extras.Batch == 0 {
		return false
	}
	b := x.states[t.Extras.Batch]
	return b != nil && b.rec.cancelledAt != 0 && t.ID >= b.rec.nextTaskIDToCancel
}

// isInUnfinishedBatch reports whether t belongs to a batch that has not finished.
func (x *batchTable) isInUnfinishedBatch(t *Task) bool {
	if t.Extras == nil || t.Extras.Batch == 0 {
		return false
	}
	b := x.states[t.Extras.Batch]
	return b != nil && b.rec.finishedAt == 0
}

// findDeferred returns the batch of the task with this ID, if the task is deferred: its batch is
// committed, but its record has not been created yet. Otherwise it returns nil.
func (x *batchTable) findDeferred(id uint64) *batchState {
	if x.batchesWithWork.Len() == 0 {
		return nil
	}
	var found *batchState
	x.batchesWithWork.Scan(func(_ uint64, b *batchState) bool {
		if r := b.rec; r.firstTaskID+r.createdCount <= id && id < r.firstTaskID+r.taskCount {
			found = b
		}
		return found == nil
	})
	return found
}

// lastDeferredUpTo returns the highest task ID, at most id, that belongs to a committed batch but
// has no record yet. It returns 0 if there is none.
func (x *batchTable) lastDeferredUpTo(id uint64) (found uint64) {
	x.batchesWithWork.Scan(func(_ uint64, b *batchState) bool {
		if r := b.rec; r.createdCount < r.taskCount && r.firstTaskID+r.createdCount <= id {
			found = max(found, min(id, r.firstTaskID+r.taskCount-1))
		}
		return true
	})
	return found
}
