package model

import (
	"cmp"
	"math"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

const (
	keepSweeps = 64 // of those that are done
	maxSweeps  = 16 // unfinished ones
)

// Sweep is a bulk cancellation: of the tasks that matched at its index and had not
// ended, those that it cancelled, and those that ended by themselves.
type Sweep struct {
	ID                        uint64
	Reason                    string
	Started, Finished         int64
	Matched, Cancelled, Ended uint64

	carried bool // on by ticks
}

// count counts a task that was handled.
func (s *Sweep) count(cancelled bool) {
	if cancelled {
		s.Cancelled++
	} else {
		s.Ended++
	}
}

// sweep cancels the unfinished tasks that match at its log index, and no others (S14).
func (m *Machine) sweep(c *fsmpb.Sweep) Result {
	what := c.GetWhat()
	meant := m.all.sorted(func(t *Task) bool { return !t.Terminal() && m.matches(t, what) }, byID)
	ahead := 0
	for _, k := range m.bulkOps {
		if k.kind == ofSweep && m.hurries(k.action, k.sweep.Matched) == m.hurries(c.GetAction(), uint64(len(meant))) {
			ahead++
		}
	}
	if ahead >= maxSweeps {
		return Result{Outcome: "SWEEPS_FULL"}
	}
	if c.GetAction() != cancels {
		return m.sweepChanging(c)
	}
	for _, s := range what.GetStates() {
		if states[s] == Succeeded || states[s] == Dead || states[s] == Cancelled {
			panic(unmodelled("a sweep of what has ended"))
		}
	}
	m.lastSweep++
	s := &Sweep{
		ID: m.lastSweep, Reason: reasonOf(c.GetReason()), Started: m.now, Matched: uint64(len(meant)),
	}
	m.sweeps = append(m.sweeps, s)
	m.addBulkOp(&bulkOperation{kind: ofSweep, left: idsOf(meant), reason: s.Reason, sweep: s})
	s.carried = s.Finished == 0
	return Result{Outcome: "ACCEPTED", IDs: []uint64{s.ID}, Count: s.Matched}
}

// hurries reports whether a sweep goes before the others.
func (m *Machine) hurries(action uint32, matched uint64) bool {
	return m.level >= 6 && action == cancels && matched <= 1000
}

// sweeping counts the sweeps that go on.
func (m *Machine) sweeping() (n int) {
	for _, s := range m.sweeps {
		if s.Finished == 0 {
			n++
		}
	}
	return n
}

// endSweep ends a sweep, if there is one, and forgets the oldest beyond those that are kept.
func (m *Machine) endSweep(s *Sweep) {
	if s == nil {
		return
	}
	s.Finished = m.now
	for len(m.sweeps) > keepSweeps+m.sweeping() {
		i := slices.IndexFunc(m.sweeps, func(o *Sweep) bool { return o.Finished != 0 })
		m.sweeps = slices.Delete(m.sweeps, i, i+1)
	}
}

func idsOf(tasks []*Task) (ids []uint64) {
	for _, t := range tasks {
		ids = append(ids, t.ID)
	}
	return ids
}

// states are numbered in the log as the API lists them.
var states = []string{"", Scheduled, Ready, Running, Stopping, Succeeded, Dead, Cancelled}

// matches reports whether a filter selects a task: all its conditions must hold.
func (m *Machine) matches(t *Task, f *fsmpb.TaskFilter) bool {
	if f.GetGroup() != 0 && (t.State != Dead || m.group(t) != f.GetGroup()) {
		return false
	}
	stated := len(f.GetStates()) == 0 || slices.ContainsFunc(f.GetStates(), func(s uint32) bool { return states[s] == t.State })
	batched := f.GetBatch() == 0 || t.Batch == f.GetBatch() && m.batches[f.GetBatch()] != nil
	labelled := !slices.ContainsFunc(f.GetLabels(), func(l *fsmpb.Label) bool {
		return !slices.ContainsFunc(t.labels, func(o *fsmpb.Label) bool { return o.GetKey() == l.GetKey() && o.GetValue() == l.GetValue() })
	})
	return stated && batched && labelled &&
		(f.GetQueue() == "" || t.Queue == f.GetQueue()) && (f.GetKind() == "" || t.Kind == f.GetKind()) &&
		(f.GetWaitsFor() == "" || t.foundBy(f.GetWaitsFor())) &&
		(f.GetWorker() == "" || t.lastWorker() == f.GetWorker()) &&
		(f.GetSince() == 0 || t.Submitted >= f.GetSince()) && (f.GetUntil() == 0 || t.Submitted < f.GetUntil()) &&
		t.ID >= f.GetFirst() && (f.GetLast() == 0 || t.ID <= f.GetLast())
}

// lastWorker is the worker that holds the task, or held it last.
func (t *Task) lastWorker() string {
	if t.Fence == 0 && len(t.ended) > 0 {
		return t.ended[len(t.ended)-1].worker
	}
	return t.Worker
}

// retryDead begins the next generation of the matching tasks that are dead at its log index. A
// task whose unique key is taken stays dead. Groups are handled in the order of their ids, and the
// tasks of a group in the order in which they died.
func (m *Machine) retryDead(c *fsmpb.RetryDead) Result {
	meant := m.all.sorted(func(t *Task) bool {
		return t.State == Dead && (c.GetQueue() == "" || t.Queue == c.GetQueue()) && (c.Kind == nil || t.Kind == c.GetKind()) &&
			(c.GetGroup() == 0 || m.group(t) == c.GetGroup())
	}, func(a, b *Task) int {
		return cmp.Or(cmp.Compare(m.group(a), m.group(b)), cmp.Compare(a.Finished, b.Finished), byID(a, b))
	})
	m.addBulkOp(&bulkOperation{kind: ofDead, until: m.now, left: idsOf(meant), all: idsOf(meant), dependents: c.GetDependents()})
	m.continueDependents()
	return Result{Outcome: "ACCEPTED", Count: uint64(len(meant))}
}

// finishDeadRetries completes the bulk retries of dead tasks, however many tasks are left.
func (m *Machine) finishDeadRetries() {
	turns, cut := m.turns, m.cut
	m.turns, m.cut = math.MinInt32, false
	m.advance(func(k *bulkOperation) bool { return k.kind == ofDead })
	m.turns, m.cut = turns, cut
}
