package fsm

import (
	"cmp"
	"iter"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// A large batch is staged in three steps: it is opened, its chunks are added, and it is committed.
// A staged task is only a spec in a chunk. It has no id, no queue counts it, and no search finds
// it.
//
// The commit assigns ids to all tasks at one log index, and from then on the tasks exist. Their
// records are created in id order: as many as the entry's budget allows, and the rest by later
// ticks. A task whose record has not been created yet is called deferred. Reads show it as
// SCHEDULED with the fields of its spec, and its queue counts it.

// batchChunk is a run of consecutive tasks of a staged batch. It is immutable.
type batchChunk struct {
	offset uint64 // the index of the chunk's first task within the batch
	digest uint64 // the digest of the batch up to and including this chunk
	tasks  []*fsmpb.TaskSpec
	bytes  int64
}

// endOffset returns the index that follows the chunk's last task.
func (c *batchChunk) endOffset() uint64 { return c.offset + uint64(len(c.tasks)) }

// stagedSize is the number and the encoded size of staged tasks.
type stagedSize struct{ tasks, bytes int64 }

// chunkQueue returns the queue to which an entire chunk is charged, which is the queue of its first
// task.
func chunkQueue(specs []*fsmpb.TaskSpec) string {
	if len(specs) == 0 {
		return DefaultQueue
	}
	return queueName(specs[0].GetQueue())
}

func newBatchChunk(offset, digest uint64, tasks []*fsmpb.TaskSpec) *batchChunk {
	c := &batchChunk{offset: offset, digest: digest, tasks: tasks}
	for _, spec := range tasks {
		c.bytes += int64(proto.Size(spec))
	}
	return c
}

// openBatch creates an open batch. If a batch with the same request id exists, whether open or
// committed, it returns that batch instead.
func (m *Machine) openBatch(c *fsmpb.OpenBatch) Result {
	spec := c.GetBatch()
	if b := m.batchByRequestID(spec.GetRequestId()); b != nil {
		if b.rec.committedAt == 0 {
			m.keepBatchOpen(b)
		}
		return Result{Outcome: Existing, Batch: b.rec.id, Count: b.rec.taskCount}
	}
	if o := m.admitBatch(spec); o != Accepted {
		return Result{Outcome: o}
	}
	return Result{Outcome: Accepted, Batch: m.addBatch(spec).rec.id}
}

// keepBatchOpen restarts the idle timeout after which an open batch is dropped.
func (m *Machine) keepBatchOpen(b *batchState) {
	m.batches.edit(b).touchedAt = m.now
	m.reindexBatch(b)
}

// stageBatch adds a chunk to an open batch. A chunk that is sent again has the outcome Duplicate.
func (m *Machine) stageBatch(c *fsmpb.StageBatch) Result {
	b := m.batchModifiableByCaller(c.GetBatch())
	specs := c.GetTasks()
	r := Result{Outcome: Accepted, Batch: c.GetBatch(), Outcomes: make([]Outcome, len(specs)), IDs: make([]uint64, len(specs))}
	if b == nil {
		r.Outcome = NoBatch
		return r
	}
	r.Count = b.rec.taskCount
	switch {
	case b.rec.committedAt != 0:
		// The batch is already committed, so the client is repeating its upload. The chunk needs no
		// check here, because the client's final CommitBatch is checked against the digest of the
		// entire batch.
		r.Outcome = Duplicate
	case c.GetOffset() != b.rec.taskCount:
		r.Outcome = b.checkRepeatedChunk(c)
	case b.rec.taskCount+uint64(len(specs)) > MaxStagedTasks || len(specs) > MaxBatch:
		r.Outcome = BatchFull
	default:
		r.Outcome = m.rejectIfBlobsCanNeverFit(m.checkSubmit(specs, nil, &r, nil), specs, b.rec.chunks)
	}
	if r.Outcome != Accepted {
		return r
	}
	if !m.fitsSharedLimit(m.batches.stagedUsage(chunkQueue(specs), m.callerToken()), int64(proto.Size(c)), MaxStagedBytes) {
		r.Outcome = StagingFull
		return r
	}
	if len(specs) > 0 { // old logs contain chunks without tasks
		m.addChunk(b, c.GetDigest(), specs)
	}
	m.keepBatchOpen(b)
	r.Count = b.rec.taskCount
	return r
}

// addChunk adds tasks to an open batch. It creates the tasks' queues immediately, so that the
// commit can rely on them. A batch opened below feature level 4 does not protect the parents of its
// tasks from retention, so a parent's record may be gone by the commit. For such a batch, addChunk
// removes the parents that have already succeeded from the specs.
func (m *Machine) addChunk(b *batchState, digest uint64, specs []*fsmpb.TaskSpec) {
	rec := m.batches.edit(b)
	for _, spec := range specs {
		spec.RequestId = ""
		m.ensureQueue(queueName(spec.GetQueue()))
		if !rec.pinsInputs {
			spec.After = slices.DeleteFunc(spec.After, m.hasSucceeded)
		}
		for _, item := range spec.GetAfterItems() {
			rec.parentIndexLimit = max(rec.parentIndexLimit, uint64(item)+1)
		}
	}
	ch := newBatchChunk(rec.taskCount, digest, specs)
	rec.chunks = append(rec.chunks, ch)
	rec.taskCount += uint64(len(ch.tasks))
	m.countChunk(b, ch, 1)
}

// checkRepeatedChunk returns the outcome for a chunk whose offset is not the next expected offset:
// Duplicate if it matches a staged chunk, and otherwise RequestIDConflict.
func (b *batchState) checkRepeatedChunk(c *fsmpb.StageBatch) Outcome {
	i, found := slices.BinarySearchFunc(b.rec.chunks, c.GetOffset(), func(ch *batchChunk, offset uint64) int { return cmp.Compare(ch.offset, offset) })
	if found && b.rec.chunks[i].digest == c.GetDigest() && len(b.rec.chunks[i].tasks) == len(c.GetTasks()) {
		return Duplicate
	}
	return RequestIDConflict
}

func (m *Machine) hasSucceeded(id uint64) bool {
	t, ok := m.tasks.Get(id)
	return ok && t.State == Succeeded
}

// commitBatch validates the staged tasks and commits them, which assigns their ids at this log
// index. A repeated commit with the same content returns the same batch.
func (m *Machine) commitBatch(c *fsmpb.CommitBatch) Result {
	b := m.batchModifiableByCaller(c.GetBatch())
	r := Result{Outcome: Accepted, Batch: c.GetBatch()}
	switch {
	case b == nil:
		r.Outcome = NoBatch
		return r
	case b.rec.committedAt != 0:
		r.Outcome = Existing
		if b.rec.digest != c.GetContentDigest() {
			r.Outcome = RequestIDConflict
			return r
		}
	case b.rec.taskCount != c.GetTotal() || (b.rec.taskCount == 0 && !m.atLevel(feature.EmptyBatches)):
		r.Outcome = RequestIDConflict
		return r
	case b.rec.parentIndexLimit > b.rec.taskCount:
		r.Outcome = NoParent
		return r
	case b.rec.taskCount == 0 && !m.canAddFollowUpQueues(b.rec.followUp, b.rec.onSuccess):
		r.Outcome = QueuesFull
		return r
	default:
		r.IDs = m.findBatchCycle(b)
		if r.IDs != nil {
			r.Outcome = DependencyCycle
			return r
		}
		if o, position, holder := m.checkStagedTasks(b); o != Accepted {
			r.Outcome, r.IDs = o, []uint64{position, holder}
			return r
		}
		m.commitStagedTasks(b, c.GetContentDigest())
	}
	r.IDs, r.Count = []uint64{b.rec.firstTaskID}, b.rec.taskCount
	return r
}

// findBatchCycle returns the indexes of a batch's tasks that wait for each other in a cycle, or
// nil.
func (m *Machine) findBatchCycle(b *batchState) []uint64 {
	if b.rec.parentIndexLimit == 0 {
		return nil
	}
	return m.findCycleWithKeyOrder(int(b.rec.taskCount), func(i int) *fsmpb.TaskSpec { return b.specAt(uint64(i)) })
}

// specAt returns the spec of a staged or deferred task, given its index within the batch.
func (b *batchState) specAt(position uint64) *fsmpb.TaskSpec {
	i, found := slices.BinarySearchFunc(b.rec.chunks, position, func(ch *batchChunk, position uint64) int { return cmp.Compare(ch.offset, position) })
	if !found {
		i--
	}
	ch := b.rec.chunks[i]
	return ch.tasks[position-ch.offset]
}

// commitStagedTasks assigns ids to the tasks of a batch, and starts to create their records. An
// empty batch succeeds immediately.
func (m *Machine) commitStagedTasks(b *batchState, digest uint64) {
	rec := m.batches.edit(b)
	rec.digest = digest
	rec.committedAt = m.now
	rec.firstTaskID = m.lastTaskID + 1
	m.lastTaskID += rec.taskCount
	m.indexDeferredTasks(b)
	m.reindexBatch(b)
	m.emit(Event{Kind: BatchAccepted, Batch: rec.id})
	m.advanceBatch(b)
	if rec.taskCount == 0 {
		m.finishBatch(b, nil)
	}
}

// createNextBatchTask creates the record of the first task in a committed batch that has no record
// yet.
func (m *Machine) createNextBatchTask(b *batchState) {
	rec := m.batches.edit(b)
	ch := rec.chunks[0]
	spec := ch.tasks[rec.createdCount-ch.offset]
	id := rec.firstTaskID + rec.createdCount
	rec.createdCount++
	if rec.createdCount == ch.endOffset() {
		// The finished chunk cannot be cleared from the backing array, because snapshots share that
		// array. Drop the slice once it is empty, because even an empty slice would keep all chunks
		// in the array alive.
		rec.chunks = rec.chunks[1:]
		if len(rec.chunks) == 0 {
			rec.chunks = nil
		}
		m.countChunk(b, ch, -1)
	}
	m.countDeferredTask(id, spec, -1)
	if key := spec.GetUniqueKey(); key != "" {
		// Release the unique key that the commit reserved for this task. Creating the record
		// registers the key again, unless the task starts immediately.
		m.uniqueKeys.indexHolder(key, specKeyScope(spec), id, false)
	}
	m.createTaskWithID(id, spec, rec.origin())
	m.setBatchOwnPin(b, b.rec.requiredPin())
	if t, ok := m.tasks.Get(id); ok && rec.cancelledAt != 0 && !t.State.Terminal() {
		m.cancelTask(m.queueStates[t.Queue], t, rec.cancelReason)
	}
}

// origin returns the creation details that all tasks of a committed batch share: the batch, its
// first task id, the submit time and the submitter.
func (r *batchRecord) origin() *taskOrigin {
	return &taskOrigin{batch: r.id, batchFirstID: r.firstTaskID, submittedAt: r.committedAt, creatorToken: r.creator}
}

// indexDeferredTasks indexes the tasks of a committed batch that have no records yet. It adds them
// to the counters of their queues, and registers their unique keys. It reports whether all of those
// keys were free.
func (m *Machine) indexDeferredTasks(b *batchState) (keysFree bool) {
	keysFree = true
	for _, c := range b.rec.chunks {
		for i, spec := range c.tasks {
			position := c.offset + uint64(i)
			if position < b.rec.createdCount {
				continue
			}
			m.countDeferredTask(b.rec.firstTaskID+position, spec, 1)
			if key := spec.GetUniqueKey(); key != "" {
				keysFree = keysFree && m.TaskOfUniqueKey(m.uniqueKeyOfSpec(spec)) == 0
				m.uniqueKeys.indexHolder(key, specKeyScope(spec), b.rec.firstTaskID+position, true)
			}
		}
	}
	return keysFree
}

// countDeferredTask adds a deferred task to its queue's counters and to the search index if sign is
// 1, and removes it if sign is -1.
func (m *Machine) countDeferredTask(id uint64, spec *fsmpb.TaskSpec, sign int64) {
	q := m.queueStates[queueName(spec.GetQueue())]
	if sign > 0 {
		m.searchIndex.AddStaged(&q.taskIDs, id, spec.GetKind())
		m.searchIndex.AddLabels(id, record.LabelsFromProto(spec.GetLabels()), m.labelTerms)
	} else {
		// The task's labels stay in the search index, because the caller creates the task's record
		// next.
		m.searchIndex.RemoveStaged(&q.taskIDs, id, spec.GetKind())
	}
	if q.ordering != Unordered && specFollowsKeyOrder(spec) {
		q.indexDeferred(id, spec.GetConcurrencyKey(), sign > 0)
	}
	q.uncreatedBatchTaskCount += sign
	q.liveBytes += sign * (int64(len(spec.GetPayload())) + record.InputBlobBytes(record.BlobsFromSpec(spec)))
}

// countChunk accounts for a staged chunk that is added (sign 1) or removed (sign -1). It updates
// the total size of the staged tasks. It also updates the reference counts of the blobs, queues and
// parent tasks that the chunk's tasks name, because those must not be deleted while the chunk
// exists.
func (m *Machine) countChunk(b *batchState, c *batchChunk, sign int) {
	m.batches.countStaged(b, c, int64(sign))
	for name, n := range c.consecutiveTasksPerQueue() {
		m.addQueueRefs(name, sign*n)
	}
	for _, spec := range c.tasks {
		m.blobs.addRefs(queueName(spec.GetQueue()), record.BlobRefs(record.BlobsFromSpec(spec)), sign)
		for _, parent := range spec.GetAfter() {
			m.dependencies.numStagedDependentsByParent[parent] += sign
			if m.dependencies.numStagedDependentsByParent[parent] == 0 {
				delete(m.dependencies.numStagedDependentsByParent, parent)
			}
			switch {
			case !b.rec.pinsInputs:
			case sign > 0:
				m.replacePinOnTask(parent, noPin, pinWhileUnfinished)
			default:
				m.replacePinOnTask(parent, pinWhileUnfinished, noPin)
			}
		}
	}
}

// consecutiveTasksPerQueue yields the queue name and length of each run of consecutive tasks that have the same
// queue.
func (c *batchChunk) consecutiveTasksPerQueue() iter.Seq2[string, int] {
	return func(yield func(string, int) bool) {
		run := 0
		for i, spec := range c.tasks {
			run++
			if name := queueName(spec.GetQueue()); i+1 == len(c.tasks) || queueName(c.tasks[i+1].GetQueue()) != name {
				if !yield(name, run) {
					return
				}
				run = 0
			}
		}
	}
}

// createDeferredUpTo creates the records of a deferred task and of all earlier tasks in its batch.
// It returns the task, or nil if no deferred task has the id.
func (m *Machine) createDeferredUpTo(id uint64) *Task {
	b := m.batches.findDeferred(id)
	if b == nil {
		return nil
	}
	for b.rec.firstTaskID+b.rec.createdCount <= id {
		m.createNextBatchTask(b)
	}
	m.reindexBatch(b)
	t, _ := m.tasks.Get(id)
	return t
}

// previewDeferredTask returns the record that a deferred task will have, without changing the
// state. It returns nil if no deferred task has the id.
func (m *Machine) previewDeferredTask(id uint64) *Task {
	b := m.batches.findDeferred(id)
	if b == nil {
		return nil
	}
	spec := b.specAt(id - b.rec.firstTaskID)
	q := m.queueStates[queueName(spec.GetQueue())]
	t := m.buildTask(id, spec, q, b.rec.origin())
	o := m.resolveOptions(spec, q.rec, b.rec.creator)
	t.Options, t.State = &o, Scheduled
	return t
}
