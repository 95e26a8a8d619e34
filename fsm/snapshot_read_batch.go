package fsm

import (
	"fmt"
	"maps"
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

func (l *snapshotLoader) loadBatch(r *fsmpb.BatchRecord) error {
	if err := l.m.batches.load(r, l.m.lastTaskID, l.m.atLevel(feature.EmptyBatches)); err != nil {
		return err
	}
	l.m.reindexBatch(l.m.batches.states[r.Id])
	return nil
}

// loadBatchChunk adds a chunk of task specs to its batch. Chunks must arrive in order and without
// gaps. The first chunk must contain the batch's first task whose record has not been created yet.
func (l *snapshotLoader) loadBatchChunk(r *fsmpb.ChunkRecord) error {
	b := l.m.batches.states[r.Batch]
	if b == nil {
		return base.ErrInconsistent
	}
	if len(r.Tasks) == 0 { // old snapshots contain empty chunks
		return nil
	}
	c := newBatchChunk(r.Offset, r.Digest, r.Tasks)
	next := b.rec.createdCount
	if n := len(b.rec.chunks); n > 0 {
		next = b.rec.chunks[n-1].endOffset()
	} else if r.Offset <= next {
		next = r.Offset
	}
	if r.Offset != next || c.endOffset() <= b.rec.createdCount || c.endOffset() > b.rec.taskCount {
		return base.ErrInconsistent
	}
	for _, spec := range r.Tasks {
		if l.m.queueStates[queueName(spec.GetQueue())] == nil || spec.GetRequestId() != "" {
			return base.ErrInconsistent
		}
		for _, item := range spec.GetAfterItems() {
			if uint64(item) >= b.rec.parentIndexLimit {
				return base.ErrInconsistent
			}
		}
	}
	b.rec.chunks = append(b.rec.chunks, c)
	l.m.countChunk(b, c, 1)
	return nil
}

// finishBatches builds the indexes of dependencies and batches that need the complete state. It
// checks that every task of a batch has a record or is in a chunk.
func (l *snapshotLoader) finishBatches() error {
	for _, id := range l.idsWaitingForParents {
		t := l.m.tasks.Head(id)
		l.m.waitForParents(t)
		if l.m.dependencies.pendingParentCountByTask[t.ID] == 0 {
			return fmt.Errorf("snapshot task %d waits for nothing: %w", t.ID, ErrCorrupt)
		}
	}
	l.m.updateAllBatchesDue()
	// A committed batch reserves IDs for its tasks before their records are created. ends collects
	// the reserved ID ranges that have no records yet, to check that they do not overlap. It maps
	// the first ID of each range to the range's exclusive end.
	complete, ends := true, make(map[uint64]uint64)
	l.m.batches.records.Scan(func(id uint64, r *batchRecord) bool {
		b := l.m.batches.states[id]
		staged := r.createdCount
		count := uint64(0)
		if n := len(r.chunks); n > 0 {
			staged = r.chunks[n-1].endOffset()
		}
		for s := range b.taskCountByState {
			count += uint64(b.taskCountByState[s] + r.removedCountByState[s])
		}
		if r.committedAt != 0 {
			complete = l.m.indexDeferredTasks(b) && complete
		}
		complete = complete && staged == r.taskCount && count == r.createdCount && (r.finishedAt == 0 || b.unfinishedCount() == 0)
		if b.hasWork() && r.createdCount < r.taskCount {
			_, isDuplicate := ends[r.firstTaskID+r.createdCount]
			complete = complete && !isDuplicate && !l.hasTaskInRange(r.firstTaskID+r.createdCount, r.firstTaskID+r.taskCount)
			ends[r.firstTaskID+r.createdCount] = r.firstTaskID + r.taskCount
		}
		return complete
	})
	end := uint64(0)
	for _, first := range slices.Sorted(maps.Keys(ends)) {
		complete = complete && first >= end
		end = ends[first]
	}
	if !complete {
		// A batch must exist completely or not at all (S16).
		return fmt.Errorf("snapshot's batches miss tasks: %w", ErrCorrupt)
	}
	return nil
}

// hasTaskInRange reports whether the state has a task with an id in [first, end).
func (l *snapshotLoader) hasTaskInRange(first, end uint64) bool {
	t := l.m.tasks.Next(first)
	return t != nil && t.ID < end
}

// isInBatchRange reports whether a task's id is in the range of its batch. It is true for a task
// without a batch.
func (l *snapshotLoader) isInBatchRange(t *Task) bool {
	if t.Extras == nil || t.Extras.Batch == 0 {
		return true
	}
	b := l.m.batches.states[t.Extras.Batch]
	if b == nil { // the batch finished long ago, and was removed
		return t.Extras.Batch <= l.m.batches.lastID
	}
	return b.rec.firstTaskID <= t.ID && t.ID < b.rec.firstTaskID+b.rec.createdCount
}
