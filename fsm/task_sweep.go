package fsm

import (
	"iter"
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/index"
)

// A sweep cancels the tasks that match a filter. The set of tasks is fixed at one log index, as a
// set of ids, and from then on none of them starts. They are cancelled by id, as many per entry as
// its budget allows, the rest by ticks.
//
// From level 4 on a sweep may update or retry its tasks instead. That keeps none of them from starting,
// and a task that cannot be updated or retried when its turn comes is skipped.

// Sweep is the progress of a sweep; a copy. Matched is the sum of the other three counters.
type Sweep struct {
	ID         uint64
	Action     SweepAction
	What       *fsmpb.TaskFilter // do not change
	Reason     string
	StartedAt  int64
	FinishedAt int64 // 0: unfinished
	Matched    uint64
	Cancelled  uint64 // or updated, or retried; running tasks that are cancelled are stopping
	Ended      uint64 // skipped; for a cancellation: ended otherwise, some of them retried since
	Left       uint64
}

// sweepRecord is a sweep's record in the table. The epoch that created it may change it in place.
type sweepRecord struct {
	epoch  uint64
	id     uint64
	filter *fsmpb.TaskFilter

	action     SweepAction
	change     *fsmpb.Change // nil: none
	dependents bool
	mover      uint64   // the token that has asked for the change
	fullQueues []string // see retryInBulk

	reason                    string
	startedAt, finishedAt     int64
	matched, cancelled, ended uint64

	remaining *index.IDSet // ids of the tasks that are still to be handled
}

// sweep fixes the set of matching tasks and begins to handle them.
func (m *Machine) sweep(c *fsmpb.Sweep) Result {
	s := m.buildQuery(c.GetWhat())
	if len(c.GetWhat().GetStates()) == 0 {
		s.StatesBefore(Succeeded)
	}
	remaining := s.IDs()
	rec := &sweepRecord{
		epoch: m.sweeps.epoch, id: m.sweeps.lastID + 1, filter: c.GetWhat(), reason: Clip(c.GetReason(), MaxError),
		startedAt: m.now, matched: uint64(remaining.Len()), remaining: remaining,
		action: SweepAction(c.GetAction()), change: c.GetChange(), dependents: c.GetDependents(),
	}
	if len(m.activeSweeps(m.isPrioritySweep(rec))) >= MaxSweeps {
		return Result{Outcome: SweepsFull}
	}
	m.sweeps.lastID++
	if rec.change != nil && m.atLevel(feature.TrustedMoves) {
		rec.mover = m.callerToken()
	}
	if rec.reason == "" && rec.action == SweepCancel {
		rec.reason = ReasonCancelled
	}
	m.sweeps.records.Set(rec.id, rec)
	m.sweeps.active = append(m.sweeps.active, rec.id)
	m.emit(Event{Kind: SweepStarted})
	m.continueSweeps()
	return Result{Outcome: Accepted, IDs: []uint64{rec.id}, Count: rec.matched}
}

// isPrioritySweep reports whether a sweep overtakes the others, and has a limit apart from theirs. Otherwise purging one
// queue's backlog would hold up every application that cancels by a filter. A Cancel of so many tasks can overtake them too.
func (m *Machine) isPrioritySweep(rec *sweepRecord) bool {
	return m.atLevel(feature.FairLimits) && rec.action == SweepCancel && rec.matched <= MaxBatch
}

// activeSweeps returns the ids of the unfinished sweeps that go first, or of the others, oldest first.
func (m *Machine) activeSweeps(priority bool) (ids []uint64) {
	for _, id := range m.sweeps.active {
		if rec, _ := m.sweeps.records.Get(id); m.isPrioritySweep(rec) == priority {
			ids = append(ids, id)
		}
	}
	return ids
}

// continueSweeps continues sweeps within the entry's budget. Deferred tasks of batches get their
// records first.
func (m *Machine) continueSweeps() {
	retried := false
	order := slices.Concat(m.activeSweeps(true), m.activeSweeps(false))
	for m.budget > 0 && len(order) > 0 && m.batches.active.Len() == 0 {
		rec := m.sweeps.edit(order[0])
		retried = retried || rec.action == SweepRetry
		id, ok := rec.remaining.First()
		if !ok {
			m.sweeps.finish(rec, m.now)
			order = order[1:]
			continue
		}
		t, _ := m.tasks.Get(id)
		if rec.action == SweepCancel {
			m.cancelSweptTask(rec, id, t)
			continue
		}
		rec.remaining.Remove(id)
		if t != nil && m.changeSweptTask(rec, t) {
			rec.cancelled++
		} else {
			m.budget--
			rec.ended++
		}
	}
	if retried {
		m.continueDependentRetries()
	}
}

// changeSweptTask updates or retries one task of a sweep, and reports whether it could.
func (m *Machine) changeSweptTask(rec *sweepRecord, t *Task) bool {
	if rec.action == SweepUpdate {
		return !m.overtakesByMove(t, rec.change) && m.updateTask(t, rec.change, rec.mover) == Accepted
	}
	return m.retryInBulk(t, retryOptions{dependents: rec.dependents, change: rec.change, mover: rec.mover}, nil, &rec.fullQueues)
}

// cancelSweptTask cancels one task of a sweep, unless it has ended or is gone.
func (m *Machine) cancelSweptTask(rec *sweepRecord, id uint64, t *Task) {
	rec.remaining.Remove(id)
	if t == nil || t.State.Terminal() || t.Cancelling() || base.Mutated("W2") && t.State == Running {
		m.budget--
		rec.ended++
		return
	}
	rec.cancelled++
	m.cancelTask(m.queueStates[t.Queue], t, rec.reason)
}

// cancelIfMarked cancels a Ready task that a cancelled batch or a sweep is still to cancel, and
// reports whether it was one: it must not start.
func (m *Machine) cancelIfMarked(q *queueState, t *Task) bool {
	if s := m.sweeps.pendingCancellation(t.ID); s != 0 {
		m.cancelSweptTask(m.sweeps.edit(s), t.ID, t)
		return true
	}
	if m.batches.isCancelling(t) {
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

// Sweeps yields the sweeps that are remembered, oldest first.
func (m *Machine) Sweeps() iter.Seq[*Sweep] {
	return func(yield func(*Sweep) bool) {
		m.sweeps.records.Scan(func(_ uint64, r *sweepRecord) bool { return yield(r.view()) })
	}
}

func (r *sweepRecord) view() *Sweep {
	return &Sweep{
		ID: r.id, Action: r.action, What: r.filter, Reason: r.reason, StartedAt: r.startedAt, FinishedAt: r.finishedAt,
		Matched: r.matched, Cancelled: r.cancelled, Ended: r.ended, Left: uint64(r.remaining.Len()),
	}
}
