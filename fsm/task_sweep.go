package fsm

import (
	"iter"
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/index"
)

// A sweep is a bulk operation that cancels the tasks that match a filter. The set of their ids is
// fixed at one log index, and from then on none of those tasks starts. They are cancelled in id
// order. Each log entry cancels as many as its work budget allows, and ticks cancel the rest.
//
// From feature level 4 on, a sweep may update or retry its tasks instead. Such a sweep does not
// prevent them from starting, and skips any task that cannot be updated or retried when the sweep
// reaches it.

// Sweep is a copy of the progress of a bulk operation, which cancels, updates or retries the tasks
// that match a filter. Matched is the sum of Cancelled, Ended and Left.
type Sweep struct {
	ID         uint64
	Action     SweepAction
	Kills      bool              // the cancellation kills its tasks instead
	What       *fsmpb.TaskFilter // must not be modified
	Reason     string
	StartedAt  int64
	FinishedAt int64 // 0 while unfinished
	Matched    uint64
	// Cancelled counts the tasks that the bulk operation has acted on. Despite its name, it also
	// counts updates and retries, depending on Action. A cancelled task that was running may still
	// be stopping.
	Cancelled uint64
	// Ended counts the matched tasks that the bulk operation has skipped. A bulk cancellation skips
	// the tasks that finished in another way before it reached them. Some of those may have been
	// retried since.
	Ended uint64
	Left  uint64
}

// sweepRecord is the stored state of a bulk operation on tasks (a sweep). It is copy-on-write: it
// may be changed in place only until the next snapshot is taken.
type sweepRecord struct {
	snapshotEpoch uint64
	id            uint64
	filter        *fsmpb.TaskFilter

	action          SweepAction
	kills           bool          // the cancellation kills its tasks instead
	change          *fsmpb.Change // may be nil
	retryDependents bool
	requesterToken  uint64 // number of the token that requested the change
	// fullQueues lists the ordered queues in which this bulk retry has skipped a task because the
	// queue was full. It skips all later tasks for those queues too, so that none overtakes the
	// skipped task.
	fullQueues []string

	reason                                   string
	startedAt, finishedAt                    int64
	matchedCount, appliedCount, skippedCount uint64

	remainingTaskIDs *index.IDSet // ids of the tasks that are still to be handled
}

// startSweep applies a Sweep command, which starts a bulk operation. It fixes the set of matching
// tasks, and starts to process them.
func (m *Machine) startSweep(c *fsmpb.Sweep) Result {
	s := m.buildQuery(c.GetWhat())
	if len(c.GetWhat().GetStates()) == 0 {
		s.StatesBefore(Succeeded)
	}
	remaining := s.IDs()
	rec := &sweepRecord{
		snapshotEpoch: m.sweeps.snapshotEpoch, id: m.sweeps.lastID + 1, filter: c.GetWhat(), reason: Clip(c.GetReason(), MaxError),
		startedAt: m.now, matchedCount: uint64(remaining.Len()), remainingTaskIDs: remaining,
		action: SweepAction(c.GetAction()), kills: c.GetKill(), change: c.GetChange(), retryDependents: c.GetDependents(),
	}
	if len(m.activeSweeps(m.isPrioritySweep(rec))) >= MaxSweeps {
		return Result{Outcome: SweepsFull}
	}
	m.sweeps.lastID++
	if rec.change != nil && m.atLevel(feature.TrustedMoves) {
		rec.requesterToken = m.callerToken()
	}
	if rec.reason == "" && rec.kills {
		rec.reason = ReasonKilled
	} else if rec.reason == "" && rec.action == SweepCancel {
		rec.reason = ReasonCancelled
	}
	m.sweeps.records.Set(rec.id, rec)
	m.sweeps.unfinishedIDs = append(m.sweeps.unfinishedIDs, rec.id)
	m.emit(Event{Kind: SweepStarted})
	m.continueSweeps()
	return Result{Outcome: Accepted, IDs: []uint64{rec.id}, Count: rec.matchedCount}
}

// isPrioritySweep reports whether a sweep is a small cancellation, which runs before other sweeps
// and counts towards a separate limit. Otherwise, purging one queue's backlog would delay every
// application that cancels by a filter. This gives no unfair advantage, because a client could
// cancel the same number of tasks by id without waiting for any sweep.
func (m *Machine) isPrioritySweep(rec *sweepRecord) bool {
	return m.atLevel(feature.FairLimits) && rec.action == SweepCancel && rec.matchedCount <= MaxBatch
}

// activeSweeps returns the ids of unfinished bulk operations, oldest first. If priority is true it
// returns the small cancellations, which run first (see isPrioritySweep). Otherwise it returns the
// rest.
func (m *Machine) activeSweeps(priority bool) (ids []uint64) {
	for _, id := range m.sweeps.unfinishedIDs {
		if rec, _ := m.sweeps.records.Get(id); m.isPrioritySweep(rec) == priority {
			ids = append(ids, id)
		}
	}
	return ids
}

// continueSweeps continues the bulk operations in progress, within the log entry's work budget. It
// does nothing while a committed batch still has tasks whose records have not been created.
func (m *Machine) continueSweeps() {
	retried := false
	order := slices.Concat(m.activeSweeps(true), m.activeSweeps(false))
	for m.workBudget > 0 && len(order) > 0 && m.batches.batchesWithWork.Len() == 0 {
		rec := m.sweeps.edit(order[0])
		retried = retried || rec.action == SweepRetry
		id, ok := rec.remainingTaskIDs.First()
		if !ok {
			m.sweeps.finish(rec, m.now)
			order = order[1:]
			continue
		}
		t, _ := m.tasks.Get(id)
		isLeft := rec.action == SweepCancel && !rec.kills && t != nil && t.Unfinished() && !t.Cancelling() && m.isLeftToSaga(t)
		if rec.action == SweepCancel && !isLeft {
			m.cancelSweptTask(rec, id, t)
			continue
		}
		rec.remainingTaskIDs.Remove(id)
		if isLeft {
			m.workBudget--
			rec.appliedCount++
		} else if t != nil && m.changeSweptTask(rec, t) {
			rec.appliedCount++
		} else {
			m.workBudget--
			rec.skippedCount++
		}
	}
	if retried {
		m.continueDependentRetries()
	}
}

// changeSweptTask applies a bulk update or a bulk retry to one task, and reports whether that
// succeeded.
func (m *Machine) changeSweptTask(rec *sweepRecord, t *Task) bool {
	if rec.action == SweepUpdate {
		return !m.moveBreaksKeyOrder(t, rec.change) && m.updateTask(t, rec.change, rec.requesterToken) == Accepted
	}
	return m.retryInBulk(t, retryOptions{retryDependents: rec.retryDependents, change: rec.change, requesterToken: rec.requesterToken}, nil, &rec.fullQueues)
}

// cancelSweptTask applies a bulk cancellation to one task. It skips a task that has finished, is
// already being cancelled, or was removed (t is nil). A bulk kill also stops a task that is being
// cancelled.
func (m *Machine) cancelSweptTask(rec *sweepRecord, id uint64, t *Task) {
	rec.remainingTaskIDs.Remove(id)
	isApplied := false
	switch {
	case t == nil:
	case rec.kills:
		isApplied = m.killOne(t, rec.reason) == Accepted
	case t.State.Terminal() || t.Cancelling() || (base.Mutated("W2") && t.State == Running):
	default:
		isApplied = true
		m.cancelTask(m.queueStates[t.Queue], t, rec.reason)
	}
	if isApplied {
		rec.appliedCount++
	} else {
		m.workBudget--
		rec.skippedCount++
	}
}

// applyPendingCancellation cancels a waiting task now if a bulk cancellation, or the cancellation
// of its batch, covers the task but has not reached it yet. Such a task must not start. It reports
// whether it cancelled the task.
func (m *Machine) applyPendingCancellation(q *queueState, t *Task) bool {
	if s := m.sweeps.pendingCancellation(t.ID); s != 0 {
		m.cancelSweptTask(m.sweeps.edit(s), t.ID, t)
		return true
	}
	if m.batches.isCancelling(t) && !t.Cancelling() {
		m.cancelTask(q, t, m.batches.states[t.Extras.Batch].rec.cancelReason)
		return true
	}
	return false
}

// Sweep returns a sweep's progress, or nil.
func (m *Machine) Sweep(id uint64) *Sweep {
	if rec, ok := m.sweeps.records.Get(id); ok {
		return rec.view()
	}
	return nil
}

// Sweeps yields the active and the retained finished sweeps, oldest first.
func (m *Machine) Sweeps() iter.Seq[*Sweep] {
	return func(yield func(*Sweep) bool) {
		m.sweeps.records.Scan(func(_ uint64, r *sweepRecord) bool { return yield(r.view()) })
	}
}

func (r *sweepRecord) view() *Sweep {
	return &Sweep{
		ID: r.id, Action: r.action, Kills: r.kills, What: r.filter, Reason: r.reason, StartedAt: r.startedAt, FinishedAt: r.finishedAt,
		Matched: r.matchedCount, Cancelled: r.appliedCount, Ended: r.skippedCount, Left: uint64(r.remainingTaskIDs.Len()),
	}
}
