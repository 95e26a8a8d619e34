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

// Staging: open, chunks, commit. A staged task is only a spec in a chunk: it has no id, no queue
// counts it and no search finds it. The commit gives all tasks their ids at one log index, and
// from then on they exist. Their records are created in the order of their ids: as many as fit
// into the entry, the others by ticks. A task whose record is still missing is deferred: reads
// show it as SCHEDULED, with all that its spec says, and its queue counts it.

// chunk is a part of a staged batch. It never changes.
type chunk struct {
	offset uint64 // index of its first task in the batch
	digest uint64 // of the batch up to and including this chunk
	tasks  []*fsmpb.TaskSpec
	bytes  int64
}

// end is the index after its last task.
func (c *chunk) end() uint64 { return c.offset + uint64(len(c.tasks)) }

// stagedSize is the size of all staged tasks.
type stagedSize struct{ tasks, bytes int64 }

// chunkQueue returns the queue that a whole chunk counts for: that of its first task.
func chunkQueue(specs []*fsmpb.TaskSpec) string {
	if len(specs) == 0 {
		return DefaultQueue
	}
	return queueName(specs[0].GetQueue())
}

func newChunk(offset, digest uint64, tasks []*fsmpb.TaskSpec) *chunk {
	c := &chunk{offset: offset, digest: digest, tasks: tasks}
	for _, spec := range tasks {
		c.bytes += int64(proto.Size(spec))
	}
	return c
}

// openBatch creates a staged batch, or finds the one with the same request id, which may be open
// or committed.
func (m *Machine) openBatch(c *fsmpb.OpenBatch) Result {
	spec := c.GetBatch()
	if b := m.requestedBatch(spec.GetRequestId()); b != nil {
		if b.rec.committedAt == 0 {
			m.keepBatchOpen(b)
		}
		return Result{Outcome: Existing, Batch: b.rec.id, Count: b.rec.total}
	}
	if o := m.admitBatch(spec); o != Accepted {
		return Result{Outcome: o}
	}
	return Result{Outcome: Accepted, Batch: m.addBatch(spec).rec.id}
}

// keepBatchOpen restarts the time after which an open batch is dropped.
func (m *Machine) keepBatchOpen(b *batchState) {
	m.batches.edit(b).touchedAt = m.now
	m.reindexBatch(b)
}

// stageBatch adds a chunk to an open batch. A repeated chunk is a duplicate.
func (m *Machine) stageBatch(c *fsmpb.StageBatch) Result {
	b := m.ownBatch(c.GetBatch())
	specs := c.GetTasks()
	r := Result{Outcome: Accepted, Batch: c.GetBatch(), Outcomes: make([]Outcome, len(specs)), IDs: make([]uint64, len(specs))}
	if b == nil {
		r.Outcome = NoBatch
		return r
	}
	r.Count = b.rec.total
	switch {
	case b.rec.committedAt != 0:
		r.Outcome = Duplicate // the commit compares the whole
	case c.GetOffset() != b.rec.total:
		r.Outcome = b.compareStaged(c)
	case b.rec.total+uint64(len(specs)) > MaxStagedTasks || len(specs) > MaxBatch:
		r.Outcome = BatchFull
	default:
		r.Outcome = m.missingBlobsOutcome(m.checkSubmit(specs, nil, &r, nil), specs, b.rec.chunks)
	}
	if r.Outcome != Accepted {
		return r
	}
	if !m.hasRoom(m.batches.stagedUse(chunkQueue(specs), m.maker()), int64(proto.Size(c)), MaxStagedBytes) {
		r.Outcome = StagingFull
		return r
	}
	if len(specs) > 0 { // old logs have chunks without tasks
		m.addChunk(b, c.GetDigest(), specs)
	}
	m.keepBatchOpen(b)
	r.Count = b.rec.total
	return r
}

// addChunk adds tasks to a batch. Their queues are created now, so that the commit can rely on
// them. Before level 4, parents that have succeeded are removed from the specs: their records may be
// gone by the time of the commit.
func (m *Machine) addChunk(b *batchState, digest uint64, specs []*fsmpb.TaskSpec) {
	rec := m.batches.edit(b)
	for _, spec := range specs {
		spec.RequestId = ""
		m.ensureQueue(queueName(spec.GetQueue()))
		if !rec.keepsTasks {
			spec.After = slices.DeleteFunc(spec.After, m.succeeded)
		}
		for _, item := range spec.GetAfterItems() {
			rec.maxParentItem = max(rec.maxParentItem, uint64(item)+1)
		}
	}
	ch := newChunk(rec.total, digest, specs)
	rec.chunks = append(rec.chunks, ch)
	rec.total += uint64(len(ch.tasks))
	m.countChunk(b, ch, 1)
}

// compareStaged answers a chunk whose offset is not the next one: a duplicate, or a conflict.
func (b *batchState) compareStaged(c *fsmpb.StageBatch) Outcome {
	i, found := slices.BinarySearchFunc(b.rec.chunks, c.GetOffset(), func(ch *chunk, at uint64) int { return cmp.Compare(ch.offset, at) })
	if found && b.rec.chunks[i].digest == c.GetDigest() && len(b.rec.chunks[i].tasks) == len(c.GetTasks()) {
		return Duplicate
	}
	return RequestIDConflict
}

func (m *Machine) succeeded(id uint64) bool {
	t, ok := m.tasks.Get(id)
	return ok && t.State == Succeeded
}

// commitBatch creates the staged tasks: at this log index they get their ids. A repeated commit
// with the same content returns the same batch.
func (m *Machine) commitBatch(c *fsmpb.CommitBatch) Result {
	b := m.ownBatch(c.GetBatch())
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
	case b.rec.total != c.GetTotal() || b.rec.total == 0 && !m.atLevel(feature.EmptyBatches):
		r.Outcome = RequestIDConflict
		return r
	case b.rec.maxParentItem > b.rec.total:
		r.Outcome = NoParent
		return r
	case b.rec.total == 0 && !m.hasRoomForFollowUps(b.rec.followUp, b.rec.onSuccess):
		r.Outcome = QueuesFull
		return r
	default:
		if r.IDs = m.cycleIn(b); r.IDs != nil {
			r.Outcome = DependencyCycle
			return r
		}
		if o, place, holder := m.batchConflict(b); o != Accepted {
			r.Outcome, r.IDs = o, []uint64{place, holder}
			return r
		}
		m.commit(b, c.GetContentDigest())
	}
	r.IDs, r.Count = []uint64{b.rec.first}, b.rec.total
	return r
}

// cycleIn returns the indexes of a batch's tasks that wait for each other in a cycle, or nil.
func (m *Machine) cycleIn(b *batchState) []uint64 {
	if b.rec.maxParentItem == 0 {
		return nil
	}
	return m.cycleInOrder(int(b.rec.total), func(i int) *fsmpb.TaskSpec { return b.spec(uint64(i)) })
}

// spec returns the spec of a deferred task by its index in the batch.
func (b *batchState) spec(at uint64) *fsmpb.TaskSpec {
	i, found := slices.BinarySearchFunc(b.rec.chunks, at, func(ch *chunk, at uint64) int { return cmp.Compare(ch.offset, at) })
	if !found {
		i--
	}
	ch := b.rec.chunks[i]
	return ch.tasks[at-ch.offset]
}

// commit gives the tasks of a batch their ids and begins to create their records. An empty batch
// has succeeded at once.
func (m *Machine) commit(b *batchState, digest uint64) {
	rec := m.batches.edit(b)
	rec.digest, rec.committedAt, rec.first = digest, m.now, m.lastTask+1
	m.lastTask += rec.total
	m.countDeferred(b)
	m.reindexBatch(b)
	m.emit(Event{Kind: BatchAccepted, Batch: rec.id})
	m.advanceBatch(b)
	if rec.total == 0 {
		m.finishBatch(b, nil)
	}
}

// createNext creates the record of the batch's next task.
func (m *Machine) createNext(b *batchState) {
	rec := m.batches.edit(b)
	ch := rec.chunks[0]
	spec := ch.tasks[rec.created-ch.offset]
	id := rec.first + rec.created
	rec.created++
	if rec.created == ch.end() {
		// Snapshots share the array, so it cannot be cleared. Even an empty slice would keep all its chunks alive.
		if rec.chunks = rec.chunks[1:]; len(rec.chunks) == 0 {
			rec.chunks = nil
		}
		m.countChunk(b, ch, -1)
	}
	m.countSpec(id, spec, -1)
	if key := spec.GetUniqueKey(); key != "" {
		m.uniqueKeys.holders.Remove(m.uniqueKeys.holders.HashKey(key), id) // the record holds it from now on, unless the task starts at once
	}
	m.enter(id, spec, rec.origin())
	m.repinBatch(b, b.rec.needs())
	if t, ok := m.tasks.Get(id); ok && rec.cancelledAt != 0 && !t.State.Terminal() {
		m.cancelTask(m.queueStates[t.Queue], t, rec.reason)
	}
}

// origin is where the tasks of a committed batch come from.
func (r *batchRecord) origin() *origin {
	return &origin{batch: r.id, first: r.first, at: r.committedAt, maker: r.maker}
}

// countDeferred adds the batch's deferred tasks to the counters of their queues and registers
// their unique keys. It reports whether these were free.
func (m *Machine) countDeferred(b *batchState) (free bool) {
	free = true
	for _, c := range b.rec.chunks {
		for i, spec := range c.tasks {
			at := c.offset + uint64(i)
			if at < b.rec.created {
				continue
			}
			m.countSpec(b.rec.first+at, spec, 1)
			if key := spec.GetUniqueKey(); key != "" {
				free = free && m.TaskOfUniqueKey(key) == 0
				m.uniqueKeys.holders.Add(m.uniqueKeys.holders.HashKey(key), b.rec.first+at)
			}
		}
	}
	return free
}

// countSpec adds a deferred task to its queue's counters and the search index, or removes it from
// them.
func (m *Machine) countSpec(id uint64, spec *fsmpb.TaskSpec, sign int64) {
	q := m.queueStates[queueName(spec.GetQueue())]
	if sign > 0 {
		m.searchIndex.AddStaged(&q.ids, id, spec.GetKind())
		m.searchIndex.AddLabels(id, record.LabelsFromProto(spec.GetLabels()), m.labelTerms)
	} else {
		m.searchIndex.RemoveStaged(&q.ids, id, spec.GetKind()) // the labels stay, for its record
	}
	if q.ordering != Unordered && specTakesTurns(spec) {
		q.indexDeferred(id, spec.GetConcurrencyKey(), sign > 0)
	}
	q.deferred += sign
	q.liveBytes += sign * (int64(len(spec.GetPayload())) + record.InputBlobBytes(record.BlobsFromSpec(spec)))
}

// countChunk adds a chunk to the counters, or removes it: its size, its blobs, and the tasks that its tasks
// will wait for, which must not be deleted meanwhile, nor their queues.
func (m *Machine) countChunk(b *batchState, c *chunk, sign int) {
	m.batches.countStaged(b, c, int64(sign))
	for name, n := range c.queues() {
		m.countUsers(name, sign*n)
	}
	for _, spec := range c.tasks {
		m.blobs.addRefs(queueName(spec.GetQueue()), record.BlobRefs(record.BlobsFromSpec(spec)), sign)
		for _, parent := range spec.GetAfter() {
			if m.dependencies.stagedRefs[parent] += sign; m.dependencies.stagedRefs[parent] == 0 {
				delete(m.dependencies.stagedRefs, parent)
			}
			switch {
			case !b.rec.keepsTasks:
			case sign > 0:
				m.repinTask(parent, noPin, firmPin)
			default:
				m.repinTask(parent, firmPin, noPin)
			}
		}
	}
}

// queues yields the queues of the chunk's tasks, with the length of each run of one queue.
func (c *chunk) queues() iter.Seq2[string, int] {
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

// createUpTo creates the record of a deferred task, and of all before it in its batch.
func (m *Machine) createUpTo(id uint64) *Task {
	b := m.batches.deferredIn(id)
	if b == nil {
		return nil
	}
	for b.rec.first+b.rec.created <= id {
		m.createNext(b)
	}
	m.reindexBatch(b)
	t, _ := m.tasks.Get(id)
	return t
}

// preview returns a deferred task as its record will be. It changes nothing.
func (m *Machine) preview(id uint64) *Task {
	b := m.batches.deferredIn(id)
	if b == nil {
		return nil
	}
	spec := b.spec(id - b.rec.first)
	q := m.queueStates[queueName(spec.GetQueue())]
	t := m.build(id, spec, q, b.rec.origin())
	o := m.optionsOf(spec, q.rec, b.rec.maker)
	t.Options, t.State = &o, Scheduled
	return t
}
