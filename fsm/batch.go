package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// A batch is a set of tasks that are submitted together, with counters of their progress. Its tasks
// have consecutive ids. A small batch arrives in a single Submit. A larger batch is staged in
// chunks (batch_stage.go), which stay invisible until one commit creates all of its tasks.

// Batch is a copy of a batch's settings and progress.
type Batch struct {
	ID        uint64
	Name      string
	RequestID string
	// Maker identifies the access token that submitted the batch, by its Token.Number. It is 0 if
	// the client had no token.
	Maker uint64

	OpenedAt    int64
	CommittedAt int64 // 0 while the batch is open and its tasks do not exist yet
	FinishedAt  int64 // 0 until all tasks have finished
	CancelledAt int64 // 0 unless the batch is cancelled
	Reason      string

	HoldsResults bool // retention keeps the tasks' records until the client collects the results

	First  uint64 // the id of its first task
	Total  uint64 // the number of tasks; in an open batch, those staged so far
	Counts [Cancelled + 1]int64

	FollowUp, OnSuccess []*fsmpb.TaskSpec // immutable; nil once they are submitted
}

// batchRecord is the replicated state of a batch. It is copy-on-write: it may be modified in place
// only if no snapshot has been taken since it was created (see batchTable.edit). Its slices may be
// replaced or appended to, but their elements must not change.
type batchRecord struct {
	snapshotEpoch uint64
	id            uint64
	name          string
	requestID     string
	// creator is the Token.Number of the access token that submitted the batch.
	creator uint64
	digest  uint64

	openedAt, touchedAt, committedAt, finishedAt int64

	firstTaskID, taskCount uint64
	createdCount           uint64               // how many tasks have records, counting from the lowest id
	removedCountByState    [Cancelled + 1]int64 // finished tasks whose records retention has removed, by State

	cancelReason       string
	cancelledAt        int64
	nextTaskIDToCancel uint64 // tasks with lower ids have already been cancelled

	followUp  []*fsmpb.TaskSpec // nil once they are submitted
	onSuccess []*fsmpb.TaskSpec

	// pinsInputs is set if the batch keeps retention from removing its inputs. The inputs are the
	// finished tasks whose results the batch's tasks and follow-ups need. It is set for batches
	// that were opened at feature level 4 or later.
	pinsInputs bool

	// resultRetentionPeriod is how long the batch protects the records of its tasks from retention after it
	// finishes, so that the client can collect the results (see batch_results.go).
	resultRetentionPeriod int64
	resultsReleased       bool

	parentIndexLimit uint64        // one more than the highest index in any task's AfterItems
	chunks           []*batchChunk // the chunks that still contain tasks without records
}

// batchRequestKey is the idempotency key of a batch. Request ids are scoped to the token that
// created the batch.
type batchRequestKey struct {
	creator uint64
	id      string
}

func (r *batchRecord) requestKey() batchRequestKey { return batchRequestKey{r.creator, r.requestID} }

// batchByRequestID returns the batch that the caller has submitted with a request id, or nil.
func (m *Machine) batchByRequestID(id string) *batchState {
	return m.batches.states[m.batches.byRequest[batchRequestKey{m.callerToken(), id}]]
}

// batchModifiableByCaller returns the batch with the given id if the caller may modify it, and otherwise nil. A
// caller with a token may modify only the batches that the token has created.
func (m *Machine) batchModifiableByCaller(id uint64) *batchState {
	b := m.batches.states[id]
	if b == nil || (m.caller != nil && b.rec.creator != m.caller.Number) {
		return nil
	}
	return b
}

// batchState is a batch's record together with its in-memory indexes, such as the counters of its
// tasks. The indexes are rebuilt on restore, and are never copied.
type batchState struct {
	rec              *batchRecord
	taskCountByState [Cancelled + 1]int64 // tasks with records, by State
	dropAt           int64                // the batch's key in batchTable.byDropTime, or 0 if absent
	// retentionProtection is how strongly the batch currently protects the records of its tasks from retention.
	retentionProtection pinStrength

	// evictableAt is the batch's key in batchTable.evictionCandidates, or 0 if it is not listed
	// there.
	evictableAt int64
	// releaseResultsAt is the batch's key in batchTable.byResultReleaseTime, or 0 if it is not
	// listed there.
	releaseResultsAt int64
}

// finishedCount returns how many of the batch's tasks have finished in state s, including the
// trimmed tasks.
func (b *batchState) finishedCount(s State) uint64 {
	return uint64(b.taskCountByState[s] + b.rec.removedCountByState[s])
}

// unfinishedCount returns how many of the batch's tasks have not finished.
func (b *batchState) unfinishedCount() uint64 {
	return b.rec.taskCount - b.finishedCount(Succeeded) - b.finishedCount(Dead) - b.finishedCount(Cancelled)
}

// toBatch returns an exported copy of the batch. Tasks that have no records yet count as Scheduled.
func (b *batchState) toBatch() *Batch {
	r := b.rec
	out := &Batch{
		ID: r.id, Name: r.name, RequestID: r.requestID, Maker: r.creator, OpenedAt: r.openedAt, CommittedAt: r.committedAt,
		FinishedAt: r.finishedAt, CancelledAt: r.cancelledAt, Reason: r.cancelReason, First: r.firstTaskID, Total: r.taskCount,
		FollowUp: r.followUp, OnSuccess: r.onSuccess, HoldsResults: r.holdsResults(),
	}
	if r.committedAt == 0 {
		return out
	}
	for s := range out.Counts {
		out.Counts[s] = b.taskCountByState[s] + r.removedCountByState[s]
	}
	out.Counts[Scheduled] += int64(r.taskCount - r.createdCount)
	return out
}

// batchDueAt returns the time at which a tick must drop a batch, or 0 for never.
//
// An open batch is dropped after KeepStaging without a new chunk. A finished batch is dropped after
// KeepBatch, or after the period for which it keeps its results, if that is longer. It also stays
// while one of its tasks can be retried, so that a late retry has the same effect as an early one
// (S34). If such a retry could still trigger the OnSuccess callbacks, the result is 0, so that the
// batch is not even evicted for a new batch.
func (m *Machine) batchDueAt(b *batchState) int64 {
	switch r := b.rec; {
	case r.committedAt == 0:
		return base.AddTime(r.touchedAt, KeepStaging)
	case r.finishedAt == 0:
		return 0
	case b.taskCountByState[Dead]+b.taskCountByState[Cancelled] == 0 || !m.atLevel(feature.LateRetries):
		return base.AddTime(r.finishedAt, max(KeepBatch, r.resultRetentionPeriod))
	case len(r.onSuccess) > 0 && r.cancelledAt == 0 && r.removedCountByState[Dead]+r.removedCountByState[Cancelled] == 0:
		return 0
	default:
		return base.AddTime(r.finishedAt, unlimitedAge)
	}
}

func (m *Machine) updateBatchDue(b *batchState) {
	due := m.batchDueAt(b)
	m.batches.byDropTime.move(b.rec.id, &b.dropAt, due)
	if b.rec.committedAt != 0 {
		m.batches.evictionCandidates.move(b.rec.id, &b.evictableAt, due)
	}
}

func (m *Machine) updateAllBatchesDue() {
	for _, id := range m.batches.records.Keys() {
		m.updateBatchDue(m.batches.states[id])
	}
}

// hasWork reports whether ticks have to create or cancel tasks of the batch.
func (b *batchState) hasWork() bool {
	r := b.rec
	return r.committedAt != 0 && (r.createdCount < r.taskCount || (r.cancelledAt != 0 && r.nextTaskIDToCancel < r.firstTaskID+r.taskCount))
}

// addBatch creates a batch. The caller must have checked the limit with admitBatch.
func (m *Machine) addBatch(spec *fsmpb.BatchSpec) *batchState {
	m.batches.lastID++
	for _, specs := range [][]*fsmpb.TaskSpec{spec.GetFollowUp(), spec.GetOnSuccess()} {
		for _, s := range specs {
			clearTaskIdentity(s)
		}
	}
	b := m.batches.add(&batchRecord{
		snapshotEpoch: m.batches.snapshotEpoch, id: m.batches.lastID, name: spec.GetName(), requestID: spec.GetRequestId(), creator: m.callerToken(), digest: spec.GetContentDigest(),
		openedAt: m.now, touchedAt: m.now, followUp: spec.GetFollowUp(), onSuccess: spec.GetOnSuccess(), pinsInputs: m.atLevel(feature.Workflows),
		resultRetentionPeriod: max(spec.GetKeepResults(), 0),
	})
	m.reindexBatch(b)
	return b
}

// reindexBatch updates the indexes after a change to a batch: its deadlines, the protection of its
// tasks' records from retention, and its entry in batchTable.batchesWithWork.
func (m *Machine) reindexBatch(b *batchState) {
	m.updateBatchDue(b)
	m.batches.byResultReleaseTime.move(b.rec.id, &b.releaseResultsAt, b.rec.resultReleaseTime())
	m.setBatchOwnPin(b, b.rec.requiredPin())
	if b.hasWork() {
		m.batches.batchesWithWork.Set(b.rec.id, b)
	} else {
		m.batches.batchesWithWork.Delete(b.rec.id)
	}
}

// admitBatch checks whether another batch fits within MaxBatches. At the limit, it evicts the
// finished batch that would expire soonest. From feature level 6 on, only batches that can be
// evicted count towards the limit. The others are bounded by the leader's memory, like their tasks.
func (m *Machine) admitBatch(spec *fsmpb.BatchSpec) Outcome {
	counted := m.batches.records.Len()
	if m.atLevel(feature.FairLimits) {
		counted = m.batches.evictionCandidates.Len()
	}
	if o := m.checkCallbackQueues(spec.GetFollowUp(), spec.GetOnSuccess()); o != Accepted || counted < MaxBatches {
		return o
	}
	oldest, ok := m.batches.evictionCandidates.First()
	if next, _ := m.batches.byDropTime.First(); !ok || (next != oldest && !m.atLevel(feature.BatchEviction)) {
		return BatchesFull
	}
	m.dropBatch(m.batches.states[oldest.ID])
	return Accepted
}

// dropBatch removes a batch, but not the records of its tasks.
func (m *Machine) dropBatch(b *batchState) {
	m.batches.byDropTime.remove(b.dropAt, b.rec.id)
	m.batches.evictionCandidates.remove(b.evictableAt, b.rec.id)
	for _, c := range b.rec.chunks {
		m.countChunk(b, c, -1)
	}
	m.batches.byResultReleaseTime.remove(b.releaseResultsAt, b.rec.id)
	m.setBatchOwnPin(b, noPin)
	m.batches.batchesWithWork.Delete(b.rec.id)
	if m.batches.byRequest[b.rec.requestKey()] == b.rec.id {
		delete(m.batches.byRequest, b.rec.requestKey())
	}
	delete(m.batches.states, b.rec.id)
	m.batches.records.Delete(b.rec.id)
}

// countTrimmedInBatch updates the counters of t's batch when retention removes the record of t.
func (m *Machine) countTrimmedInBatch(t *Task) {
	if b := m.batches.states[t.Extras.Batch]; b != nil {
		b.taskCountByState[t.State]--
		m.batches.edit(b).removedCountByState[t.State]++
		m.updateBatchDue(b)
	}
}

// finishBatch marks a batch as finished if all of its tasks have finished, and submits its
// follow-up tasks. Each follow-up is submitted only once, even if the batch finishes again because
// one of its tasks was retried.
func (m *Machine) finishBatch(b *batchState, q *queueState) {
	if b.rec.committedAt == 0 || b.rec.finishedAt != 0 || b.unfinishedCount() > 0 {
		return
	}
	rec := m.batches.edit(b)
	rec.finishedAt = m.now
	specs := rec.followUp
	if !base.Mutated("S16") {
		rec.followUp = nil
	}
	if b.finishedCount(Succeeded) == rec.taskCount {
		specs = append(specs[:len(specs):len(specs)], rec.onSuccess...)
		rec.onSuccess = nil
	}
	m.emit(Event{Kind: BatchFinished, Batch: rec.id})
	m.submitFollowUps(q, &taskOrigin{predecessorBatch: rec, creatorToken: rec.creator}, specs)
	// reindexBatch may allow retention to remove the batch's tasks. It must therefore run after the
	// follow-ups are submitted, because they protect the tasks that they need.
	m.reindexBatch(b)
}

// reopenBatch marks a finished batch as unfinished when one of its tasks is retried.
func (m *Machine) reopenBatch(t *Task) {
	b := m.batches.states[t.Extras.Batch]
	if b == nil || b.rec.finishedAt == 0 {
		return
	}
	rec := m.batches.edit(b)
	rec.finishedAt, rec.resultsReleased = 0, false
	m.reindexBatch(b)
}

// cancelBatch cancels all unfinished tasks of a batch. None of them starts after this log index.
// Later ticks cancel the tasks that exceed the entry's budget.
func (m *Machine) cancelBatch(c *fsmpb.CancelBatch) Result {
	b := m.batches.states[c.GetBatch()]
	r := Result{Outcome: Accepted, Batch: c.GetBatch()}
	switch {
	case b == nil:
		r.Outcome = NoBatch
	case b.rec.committedAt == 0:
		r.Count = b.rec.taskCount
		m.emit(Event{Kind: BatchCancelled, Batch: b.rec.id})
		m.dropBatch(b)
	case b.rec.cancelledAt != 0 && (b.hasWork() || b.unfinishedCount() == uint64(b.taskCountByState[Stopping])):
		r.Outcome = Duplicate
	case b.rec.finishedAt != 0:
		r.Outcome = AlreadyTerminal
	default:
		r.Count = b.unfinishedCount()
		rec := m.batches.edit(b)
		rec.cancelReason = Clip(c.GetReason(), MaxError)
		if rec.cancelReason == "" {
			rec.cancelReason = ReasonCancelled
		}
		rec.cancelledAt, rec.nextTaskIDToCancel = m.now, rec.firstTaskID
		m.reindexBatch(b)
		m.emit(Event{Kind: BatchCancelled, Batch: rec.id})
		m.advanceBatch(b)
	}
	return r
}

// advanceBatch continues to create and cancel the tasks of a batch, within the entry's budget.
func (m *Machine) advanceBatch(b *batchState) {
	for m.workBudget > 0 && b.rec.createdCount < b.rec.taskCount {
		m.createNextBatchTask(b)
	}
	end := b.rec.firstTaskID + b.rec.taskCount
	for m.workBudget > 0 && b.rec.createdCount == b.rec.taskCount && b.rec.cancelledAt != 0 && b.rec.nextTaskIDToCancel < end {
		m.workBudget--
		rec := m.batches.edit(b)
		id := rec.nextTaskIDToCancel
		rec.nextTaskIDToCancel++
		if t, ok := m.tasks.Get(id); ok && !t.State.Terminal() && !t.Cancelling() {
			m.cancelTask(m.queueStates[t.Queue], t, rec.cancelReason)
		}
	}
	m.reindexBatch(b)
}
