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
	epoch uint64
	id    uint64
	what  *fsmpb.TaskFilter

	action     SweepAction
	change     *fsmpb.Change // nil: none
	dependents bool
	mover      uint64   // the token that has asked for the change
	full       []string // see retryInBulk

	reason                    string
	startedAt, finishedAt     int64
	matched, cancelled, ended uint64

	left *index.IDSet // ids of the tasks that are still to be handled
}

// sweep fixes the set of matching tasks and begins to handle them.
func (m *Machine) sweep(c *fsmpb.Sweep) Result {
	if len(m.activeSweeps) >= MaxSweeps {
		return Result{Outcome: SweepsFull}
	}
	s := m.searchFor(c.GetWhat())
	if len(c.GetWhat().GetStates()) == 0 {
		s.StatesBefore(Succeeded)
	}
	left := s.IDs()
	m.lastSweep++
	rec := &sweepRecord{
		epoch: m.epoch, id: m.lastSweep, what: c.GetWhat(), reason: Clip(c.GetReason(), MaxError),
		startedAt: m.now, matched: uint64(left.Len()), left: left,
		action: SweepAction(c.GetAction()), change: c.GetChange(), dependents: c.GetDependents(),
	}
	if rec.change != nil && m.atLevel(feature.TrustedMoves) {
		rec.mover = m.maker()
	}
	if rec.reason == "" && rec.action == SweepCancel {
		rec.reason = ReasonCancelled
	}
	m.sweeps.Set(rec.id, rec)
	m.activeSweeps = append(m.activeSweeps, rec.id)
	m.emit(Event{Kind: SweepStarted})
	m.continueSweeps()
	return Result{Outcome: Accepted, IDs: []uint64{rec.id}, Count: rec.matched}
}

// editSweep returns a sweep's record for changes: a copy if a snapshot shares it.
func (m *Machine) editSweep(id uint64) *sweepRecord {
	rec, _ := m.sweeps.Get(id)
	if rec.epoch != m.epoch {
		c := *rec
		c.epoch, c.left = m.epoch, rec.left.Clone()
		rec = &c
		m.sweeps.Set(id, rec)
	}
	return rec
}

// continueSweeps continues sweeps within the entry's budget. Deferred tasks of batches get their
// records first.
func (m *Machine) continueSweeps() {
	retried := false
	for m.budget > 0 && len(m.activeSweeps) > 0 && m.activeBatches.Len() == 0 {
		rec := m.editSweep(m.activeSweeps[0])
		retried = retried || rec.action == SweepRetry
		id, ok := rec.left.First()
		if !ok {
			m.endSweep(rec)
			continue
		}
		t, _ := m.tasks.Get(id)
		if rec.action == SweepCancel {
			m.sweepOne(rec, id, t)
			continue
		}
		rec.left.Remove(id)
		if t != nil && m.changeOne(rec, t) {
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

// changeOne updates or retries one task of a sweep, and reports whether it could.
func (m *Machine) changeOne(rec *sweepRecord, t *Task) bool {
	if rec.action == SweepUpdate {
		return !m.overtakesByMove(t, rec.change) && m.updateTask(t, rec.change, rec.mover) == Accepted
	}
	return m.retryInBulk(t, retrying{dependents: rec.dependents, change: rec.change, mover: rec.mover}, nil, &rec.full)
}

// sweepOne cancels one task of a sweep, unless it has ended or is gone.
func (m *Machine) sweepOne(rec *sweepRecord, id uint64, t *Task) {
	rec.left.Remove(id)
	if t == nil || t.State.Terminal() || t.Cancelling() || base.Mutated("W2") && t.State == Running {
		m.budget--
		rec.ended++
		return
	}
	rec.cancelled++
	m.cancelTask(m.queueStates[t.Queue], t, rec.reason)
}

// endSweep finishes a sweep, and drops the oldest ones beyond KeepSweeps.
func (m *Machine) endSweep(rec *sweepRecord) {
	rec.finishedAt = m.now
	m.activeSweeps = m.activeSweeps[1:]
	for m.sweeps.Len() > KeepSweeps+len(m.activeSweeps) {
		oldest := uint64(0)
		m.sweeps.Scan(func(id uint64, r *sweepRecord) bool {
			oldest = id
			return r.finishedAt == 0
		})
		m.sweeps.Delete(oldest)
	}
}

// sweptBy returns the sweep that is still to cancel a task, or 0. Such a task must not start.
func (m *Machine) sweptBy(id uint64) (sweep uint64) {
	for _, s := range m.activeSweeps {
		if rec, _ := m.sweeps.Get(s); rec.action == SweepCancel && rec.left.Has(id) {
			return s
		}
	}
	return 0
}

// removeFromSweeps removes a retried task from the sweeps that were about its earlier generation.
func (m *Machine) removeFromSweeps(id uint64) {
	for _, s := range m.activeSweeps {
		if rec, _ := m.sweeps.Get(s); rec.left.Has(id) {
			rec = m.editSweep(s)
			rec.left.Remove(id)
			rec.ended++
		}
	}
}

// cancelIfMarked cancels a Ready task that a cancelled batch or a sweep is still to cancel, and
// reports whether it was one: it must not start.
func (m *Machine) cancelIfMarked(q *queueState, t *Task) bool {
	if s := m.sweptBy(t.ID); s != 0 {
		m.sweepOne(m.editSweep(s), t.ID, t)
		return true
	}
	if m.inCancelledBatch(t) {
		m.cancelTask(q, t, m.batchStates[t.Extras.Batch].rec.reason)
		return true
	}
	return false
}

// Sweep returns a sweep's progress, or nil.
func (m *Machine) Sweep(id uint64) *Sweep {
	if rec, ok := m.sweeps.Get(id); ok {
		return rec.view()
	}
	return nil
}

// Sweeps yields the sweeps that are remembered, oldest first.
func (m *Machine) Sweeps() iter.Seq[*Sweep] {
	return func(yield func(*Sweep) bool) {
		m.sweeps.Scan(func(_ uint64, r *sweepRecord) bool { return yield(r.view()) })
	}
}

func (r *sweepRecord) view() *Sweep {
	return &Sweep{
		ID: r.id, Action: r.action, What: r.what, Reason: r.reason, StartedAt: r.startedAt, FinishedAt: r.finishedAt,
		Matched: r.matched, Cancelled: r.cancelled, Ended: r.ended, Left: uint64(r.left.Len()),
	}
}

func recordOfSweep(r *sweepRecord) *fsmpb.SweepRecord {
	return &fsmpb.SweepRecord{
		Id: r.id, What: r.what, Reason: r.reason, StartedAt: r.startedAt, FinishedAt: r.finishedAt,
		Matched: r.matched, Cancelled: r.cancelled, Ended: r.ended, Left: r.left.Runs(),
		Action: uint32(r.action), Change: r.change, Dependents: r.dependents, Mover: r.mover, Full: r.full,
	}
}

func (l *loader) sweep(r *fsmpb.SweepRecord) error {
	m := l.m
	last, _, _ := m.sweeps.Max()
	left, ok := index.IDsOfRuns(r.Left, m.lastTask)
	rec := &sweepRecord{
		epoch: m.epoch, id: r.Id, what: r.What, reason: r.Reason, startedAt: r.StartedAt, finishedAt: r.FinishedAt,
		matched: r.Matched, cancelled: r.Cancelled, ended: r.Ended, left: left,
		action: SweepAction(r.Action), change: r.Change, dependents: r.Dependents, mover: r.Mover, full: r.Full,
	}
	if !ok || r.Id <= last || r.Id > m.lastSweep || r.Matched != r.Cancelled+r.Ended+uint64(left.Len()) ||
		r.FinishedAt != 0 && left.Len() > 0 {
		return base.ErrInconsistent
	}
	m.sweeps.Set(r.Id, rec)
	if r.FinishedAt == 0 {
		m.activeSweeps = append(m.activeSweeps, r.Id)
	}
	return consistentIf(len(m.activeSweeps) <= MaxSweeps && m.sweeps.Len() <= KeepSweeps+MaxSweeps && slices.IsSorted(m.activeSweeps))
}
