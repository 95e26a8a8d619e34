package model

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

const (
	openBatchTimeout = 10 * minute
	batchRetention   = 24 * hour
)

// Batch is a batch's record. Its tasks do not exist until the batch is committed.
type Batch struct {
	ID, First, Total, Maker        uint64
	Committed, Finished, Cancelled int64
	Reason                         string
	// Counts holds the number of tasks in each state. It includes tasks whose records have been
	// removed.
	Counts map[string]int64
	// HoldsResults reports whether the batch keeps its tasks' records so that their results stay
	// readable. It is set only in the copies that Machine.Batch returns.
	HoldsResults bool

	requestID  string
	digest     uint64
	lastActive int64
	chunks     []*fsmpb.StageBatch
	// created is the number of tasks whose records exist so far. Records are created in the order
	// of the tasks' ids.
	created             uint64
	followUp, onSuccess []*fsmpb.TaskSpec
	removedCounts       map[string]int64

	// retainsRecords is set for a batch that was created at feature level 4 or higher. For such a
	// batch, the next fields determine which records retention must keep.
	retainsRecords  bool
	hasDependencies bool // some of its tasks depend on others in the batch
	// initialized is like created, but counts a new task only once it is linked to its parents and
	// activated.
	initialized         uint64
	submittingFollowUps bool // the batch's follow-up tasks are being submitted
	parentRefs          []chunkParents

	keepResults int64 // how long after finishing the batch retains its tasks' records
	released    bool  // keepResults has expired, or was ended early
}

// findBatch returns the caller's batch with the given request id, or nil.
func (m *Machine) findBatch(request string) *Batch {
	for _, b := range m.batches {
		if request != "" && b.requestID == request && b.Maker == m.caller.number() {
			return b
		}
	}
	return nil
}

// countBatchTasks counts the batch's tasks by state, with a full scan (S16).
func (m *Machine) countBatchTasks(b *Batch) map[string]int64 {
	counts := make(map[string]int64)
	for state, n := range b.removedCounts {
		counts[state] += n
	}
	for _, t := range m.all {
		if t.Batch == b.ID {
			counts[t.State]++
		}
	}
	return counts
}

// countUnfinished counts the batch's unfinished tasks.
func (m *Machine) countUnfinished(b *Batch) uint64 {
	n := m.countBatchTasks(b)
	return b.Total - uint64(n[Succeeded]+n[Dead]+n[Cancelled])
}

// submitBatch adds all the tasks as one batch, or none of them.
func (m *Machine) submitBatch(c *fsmpb.Submit, r Result) Result {
	spec, n := c.GetBatch(), uint64(len(c.GetTasks()))
	if b := m.findBatch(spec.GetRequestId()); b != nil {
		if b.Committed == 0 || b.digest != spec.GetContentDigest() || b.Total != n {
			return Result{Outcome: "REQUEST_ID_CONFLICT", Batch: b.ID}
		}
		for i := range r.IDs {
			r.Outcomes[i], r.IDs[i] = "EXISTING", b.First+uint64(i)
		}
		r.Outcome = "EXISTING"
		r.Batch = b.ID
		r.Count = n
		return r
	}
	m.checkCycles(c.GetTasks(), &r)
	if r.Outcome != "ACCEPTED" {
		return r
	}
	m.forEachRejection(c.GetTasks(), true, func(i int, outcome string, id uint64) {
		r.Outcome = outcome
		r.Outcomes[i] = outcome
		r.IDs[i] = id
	})
	if full := m.checkCallbackCapacity(spec.GetFollowUp(), spec.GetOnSuccess()); full != "" && r.Outcome == "ACCEPTED" {
		r.Outcome = full
	}
	m.claimBlobs(&r, c.GetTasks(), true)
	if r.Outcome != "ACCEPTED" || (n == 0 && m.level < 2) {
		return r
	}
	b := m.addBatch(spec)
	m.addChunk(b, &fsmpb.StageBatch{Tasks: c.GetTasks()})
	m.commit(b, spec.GetContentDigest())
	for i := range r.IDs {
		r.Outcomes[i], r.IDs[i] = "ACCEPTED", b.First+uint64(i)
	}
	r.Batch, r.Count = b.ID, n
	return r
}

// forEachRejection calls reject for each task that cannot be added. The id that it passes names the
// task that causes the rejection:
//   - the missing parent, if checkParents is set
//   - the task in the state that holds the unique key, if the caller may see that task
//   - 0 in all other cases, as when an earlier spec has the same key or the queue is full
func (m *Machine) forEachRejection(specs []*fsmpb.TaskSpec, checkParents bool, reject func(i int, outcome string, id uint64)) {
	seen, added := make(map[scopedKey]bool), make(queueLoads)
	for i, s := range specs {
		key := m.specKey(s)
		if parent, missing := m.findMissingParent(s); missing && checkParents {
			reject(i, "NO_PARENT", parent)
			continue
		}
		if t := m.uniqueKeyHolder(key); t != nil && m.isHiddenFromCaller(t.ID, t.Maker) {
			reject(i, "KEY_TAKEN", 0)
		} else if t != nil {
			reject(i, "UNIQUE_KEY_TAKEN", t.ID)
		} else if seen[key] {
			reject(i, "UNIQUE_KEY_TAKEN", 0)
		} else if full := m.chargeTask(added, s); full != "" {
			reject(i, full, 0)
		}
		seen[key] = key.text != ""
	}
}

func (m *Machine) addBatch(spec *fsmpb.BatchSpec) *Batch {
	m.lastBatch++
	b := &Batch{
		ID: m.lastBatch, Maker: m.caller.number(), requestID: spec.GetRequestId(), lastActive: m.now, removedCounts: make(map[string]int64),
		followUp: spec.GetFollowUp(), onSuccess: spec.GetOnSuccess(), retainsRecords: m.level >= 4, keepResults: spec.GetKeepResults(),
	}
	m.batches[b.ID] = b
	return b
}

// commit adds the tasks of a batch, with consecutive ids. Each task is SCHEDULED until its record
// is created.
func (m *Machine) commit(b *Batch, digest uint64) {
	b.digest = digest
	b.Committed = m.now
	b.First = m.lastTask + 1
	for _, c := range b.chunks {
		for _, s := range c.GetTasks() {
			s = proto.CloneOf(s)
			s.RequestId = ""
			m.lastTask++
			t := m.buildTask(m.lastTask, s, m.now)
			t.State = Scheduled
			t.Batch = b.ID
			t.spec = s
			t.Maker = b.Maker
			m.putTask(t)
		}
	}
	b.chunks = nil
	m.createRecords(b)
	if b.Total == 0 {
		m.finishBatchIfDone(b)
	}
}

// createRecords creates the records of a batch's tasks in the order of their ids, until the entry's
// budget is used up.
func (m *Machine) createRecords(b *Batch) {
	for b.Committed != 0 && b.created < b.Total && m.mayContinue(b.First+b.created) {
		m.createNextRecord(b)
	}
}

func (m *Machine) createNextRecord(b *Batch) {
	old := m.tasks[b.First+b.created]
	s := old.spec
	t := m.addTaskWithID(old.ID, s, b.Committed)
	b.created++
	t.Batch = b.ID
	t.hasDependents = old.hasDependents
	t.Maker = b.Maker
	m.linkParents(t, s, b.taskID)
	m.activate(t)
	b.initialized++
	if b.Cancelled != 0 {
		m.cancelOne(t.ID, b.Reason)
	}
}

func (b *Batch) taskID(item uint32) uint64 { return b.First + uint64(item) }

// ensureTaskRecord returns the task that a command refers to, or nil. If the task's record has not
// been created yet, ensureTaskRecord first creates the records of its batch up to and including
// that task.
func (m *Machine) ensureTaskRecord(id uint64) *Task {
	for t := m.tasks[id]; t != nil && t.spec != nil; t = m.tasks[id] {
		m.createNextRecord(m.batches[t.Batch])
	}
	return m.tasks[id]
}

// preview returns what a read should show for a task of a committed batch whose record has not been
// created yet.
func (m *Machine) preview(t *Task) Task {
	b := m.batches[t.Batch]
	next := m.buildTask(t.ID, t.spec, b.Committed)
	next.State = Scheduled
	next.Batch = b.ID
	next.Maker = b.Maker
	next.Waiting = slices.ContainsFunc(parentIDs(t.spec, b.taskID), func(id uint64) bool {
		return m.tasks[id] != nil && !m.tasks[id].Terminal()
	})
	return *next
}

// openBatch opens a batch, or returns the existing batch with the same request id.
func (m *Machine) openBatch(c *fsmpb.OpenBatch) Result {
	b := m.findBatch(c.GetBatch().GetRequestId())
	if b == nil {
		if full := m.checkCallbackCapacity(c.GetBatch().GetFollowUp(), c.GetBatch().GetOnSuccess()); full != "" {
			return Result{Outcome: full}
		}
		return Result{Outcome: "ACCEPTED", Batch: m.addBatch(c.GetBatch()).ID}
	}
	b.lastActive = m.now
	return Result{Outcome: "EXISTING", Batch: b.ID, Count: b.Total}
}

// stageBatch adds the next chunk to an open batch. It recognizes a chunk that the batch already has
// as a duplicate.
func (m *Machine) stageBatch(c *fsmpb.StageBatch) Result {
	b, n := m.callerBatch(c.GetBatch()), len(c.GetTasks())
	r := Result{Outcome: "NO_BATCH", Batch: c.GetBatch(), Outcomes: slices.Repeat([]string{"NONE"}, n), IDs: make([]uint64, n)}
	if b == nil {
		return r
	}
	same := func(old *fsmpb.StageBatch) bool {
		return old.GetOffset() == c.GetOffset() && old.GetDigest() == c.GetDigest() && len(old.GetTasks()) == n
	}
	switch {
	case b.Committed != 0:
		r.Outcome = "DUPLICATE"
	case c.GetOffset() == b.Total:
		m.stageChunk(b, c, &r)
	case slices.ContainsFunc(b.chunks, same):
		r.Outcome = "DUPLICATE"
	default:
		r.Outcome = "REQUEST_ID_CONFLICT"
	}
	r.Count = b.Total
	return r
}

// stageChunk validates the next chunk and adds it.
func (m *Machine) stageChunk(b *Batch, c *fsmpb.StageBatch, r *Result) {
	r.Outcome = "ACCEPTED"
	for i, s := range c.GetTasks() {
		if parent, missing := m.findMissingParent(s); missing {
			r.Outcome = "NO_PARENT"
			r.Outcomes[i] = "NO_PARENT"
			r.IDs[i] = parent
		}
	}
	var staged []*fsmpb.TaskSpec
	for _, earlier := range b.chunks {
		staged = append(staged, earlier.GetTasks()...)
	}
	m.claimBlobs(r, c.GetTasks(), true, staged...)
	if r.Outcome == "ACCEPTED" {
		for _, s := range c.GetTasks() {
			m.ensureQueue(s.GetQueue())
			m.markQueueUsed(s.GetQueue())
		}
		m.addChunk(b, c)
	}
}

// addChunk adds tasks to a batch. Below feature level 4 it drops their dependencies on succeeded
// parents, because the records of those parents may be removed before the batch is committed.
func (m *Machine) addChunk(b *Batch, c *fsmpb.StageBatch) {
	c = proto.CloneOf(c)
	b.chunks = append(b.chunks, c)
	b.Total += uint64(len(c.GetTasks()))
	b.lastActive = m.now
	parents := chunkParents{end: b.Total}
	for _, s := range c.GetTasks() {
		b.hasDependencies = b.hasDependencies || len(s.GetAfterItems()) > 0
		if b.retainsRecords {
			parents.parents = append(parents.parents, s.GetAfter()...)
			continue
		}
		s.After = slices.DeleteFunc(s.After, func(id uint64) bool { return m.tasks[id] != nil && m.tasks[id].State == Succeeded })
	}
	b.parentRefs = append(b.parentRefs, parents)
}

// callerBatch returns a batch if the caller may add to it, or nil. A caller with a token may add
// only to that token's batches.
func (m *Machine) callerBatch(id uint64) *Batch {
	if b := m.batches[id]; b != nil && (m.caller == nil || b.Maker == m.caller.Number) {
		return b
	}
	return nil
}

func (m *Machine) commitBatch(c *fsmpb.CommitBatch) Result {
	b := m.callerBatch(c.GetBatch())
	r := Result{Outcome: "ACCEPTED", Batch: c.GetBatch()}
	switch {
	case b == nil:
		r.Outcome = "NO_BATCH"
		return r
	case b.Committed != 0 && b.digest != c.GetContentDigest(), b.Committed == 0 && (b.Total != c.GetTotal() || (b.Total == 0 && m.level < 2)):
		r.Outcome = "REQUEST_ID_CONFLICT"
		return r
	case b.Committed != 0:
		r.Outcome = "EXISTING"
	default:
		var specs []*fsmpb.TaskSpec
		for _, chunk := range b.chunks {
			specs = append(specs, chunk.GetTasks()...)
		}
		r.Outcome, r.IDs = m.checkCommit(specs)
		if r.Outcome != "ACCEPTED" {
			return r
		}
		m.commit(b, c.GetContentDigest())
	}
	r.IDs, r.Count = []uint64{b.First}, b.Total
	return r
}

// checkCommit checks the tasks of a staged batch. For a dependency cycle, ids holds the indexes in
// the cycle. For other rejections, it holds the index of the first rejected task and the id of the
// task that holds its unique key, if any. Parents were already checked when the tasks were staged.
func (m *Machine) checkCommit(specs []*fsmpb.TaskSpec) (outcome string, ids []uint64) {
	r := Result{Outcome: "ACCEPTED", Outcomes: make([]string, len(specs))}
	m.checkCycles(specs, &r)
	if r.Outcome != "ACCEPTED" {
		return r.Outcome, r.IDs
	}
	outcome = "ACCEPTED"
	m.forEachRejection(specs, false, func(i int, o string, id uint64) {
		if outcome == "ACCEPTED" {
			outcome, ids = o, []uint64{uint64(i), id}
		}
	})
	return outcome, ids
}

// cancelBatch cancels the unfinished tasks of a batch. An open batch is dropped.
func (m *Machine) cancelBatch(c *fsmpb.CancelBatch) Result {
	b := m.batches[c.GetBatch()]
	r := Result{Outcome: "ACCEPTED", Batch: c.GetBatch()}
	switch {
	case b == nil:
		r.Outcome = "NO_BATCH"
	case b.Committed == 0:
		r.Count = b.Total
		delete(m.batches, b.ID)
	case b.Cancelled != 0 && (m.batchHasWork(b) || m.countUnfinished(b) == uint64(m.countBatchTasks(b)[Stopping])):
		r.Outcome = "DUPLICATE"
	case b.Finished != 0:
		r.Outcome = "ALREADY_TERMINAL"
	default:
		r.Count = m.countUnfinished(b)
		b.Cancelled, b.Reason = m.now, cancelReason(c.GetReason())
		tasks := m.all.sorted(func(t *Task) bool { return t.Batch == b.ID && t.spec == nil }, byID)
		m.createRecords(b)
		m.addBulkOp(&bulkOperation{kind: bulkCancelBatch, remaining: idsOf(tasks), reason: b.Reason, batch: b})
	}
	return r
}

// finishBatchIfDone finishes a batch if all its tasks have finished. It submits the follow-ups only
// once, even if the batch finishes again after a task was retried.
func (m *Machine) finishBatchIfDone(b *Batch) {
	if b == nil || b.Committed == 0 || b.Finished != 0 {
		return
	}
	for _, t := range m.all {
		if t.Batch == b.ID && !t.Terminal() {
			return
		}
	}
	b.Finished = m.now
	specs := b.followUp
	b.followUp = nil
	if uint64(m.countBatchTasks(b)[Succeeded]) == b.Total {
		specs = slices.Concat(specs, b.onSuccess)
		b.onSuccess = nil
	}
	b.submittingFollowUps = len(specs) > 0
	m.submitFollowUps(specs, 0, b.ID, b.Maker)
	b.submittingFollowUps = false
}

func (b *Batch) holdsResults() bool { return b.keepResults > 0 && !b.released }

// expireBatchResults stops retaining the task records of each finished batch whose keepResults
// period has passed. It reports whether there was such a batch.
func (m *Machine) expireBatchResults() (released bool) {
	for _, b := range m.batches {
		if b.holdsResults() && b.Finished != 0 && b.Finished+b.keepResults <= m.now {
			b.released, released = true, true
		}
	}
	return released
}

// expireBatches removes open batches that have been idle for openBatchTimeout, and finished batches
// that no longer need to be retained.
func (m *Machine) expireBatches() {
	for id, b := range m.batches {
		if (b.Committed == 0 && b.lastActive+openBatchTimeout <= m.now) || (b.Finished != 0 && b.Finished+batchRetention <= m.now && b.Finished+b.keepResults <= m.now && !b.holdsResults() && !m.hasRetryableTask(b)) {
			m.history.droppedBatches[id] = m.level >= 4
			delete(m.batches, id)
		}
	}
}

// hasRetryableTask reports whether a batch must be retained because one of its tasks can be
// retried. It always returns false below feature level 4.
func (m *Machine) hasRetryableTask(b *Batch) bool {
	return m.level >= 4 && slices.ContainsFunc(m.all, func(t *Task) bool { return t.Batch == b.ID && t.State != Succeeded })
}
