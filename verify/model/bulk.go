package model

import (
	"cmp"
	"math"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

const (
	maxFinishedSweeps = 64
	maxRunningSweeps  = 16
)

// Sweep is the record of a bulk cancellation, update or retry. It covers the tasks that matched its
// filter when its command was applied. Cancelled counts the tasks that it has changed. Ended counts
// those that it has skipped, for example because they finished first.
type Sweep struct {
	ID                        uint64
	Reason                    string
	Started, Finished         int64
	Matched, Cancelled, Ended uint64

	// spansEntries is set if the operation did not finish in the log entry that started it, so that
	// ticks had to continue it.
	spansEntries bool
}

// countTask counts a task that the bulk operation has processed, either as changed or as skipped.
func (s *Sweep) countTask(changed bool) {
	if changed {
		s.Cancelled++
	} else {
		s.Ended++
	}
}

// sweep starts a bulk cancellation, update or retry. A cancellation affects the unfinished tasks
// that match the filter when the command is applied, and no others (S14).
func (m *Machine) sweep(c *fsmpb.Sweep) Result {
	filter := c.GetWhat()
	matched := m.all.sorted(func(t *Task) bool { return !t.Terminal() && m.matches(t, filter) }, byID)
	ahead := 0
	for _, k := range m.bulkOps {
		if k.kind == bulkSweep && m.isPrioritySweep(k.action, k.sweep.Matched) == m.isPrioritySweep(c.GetAction(), uint64(len(matched))) {
			ahead++
		}
	}
	if ahead >= maxRunningSweeps {
		return Result{Outcome: "SWEEPS_FULL"}
	}
	if c.GetAction() != sweepCancel {
		return m.sweepWithChange(c)
	}
	for _, s := range filter.GetStates() {
		if stateNames[s] == Succeeded || stateNames[s] == Dead || stateNames[s] == Cancelled {
			panic(unmodelled("a sweep of what has ended"))
		}
	}
	m.lastSweep++
	s := &Sweep{
		ID: m.lastSweep, Reason: cancelReason(c.GetReason()), Started: m.now, Matched: uint64(len(matched)),
	}
	if c.GetKill() {
		s.Reason = cmp.Or(c.GetReason(), "killed")
	}
	m.sweeps = append(m.sweeps, s)
	m.addBulkOp(&bulkOperation{kind: bulkSweep, kills: c.GetKill(), remaining: idsOf(matched), reason: s.Reason, sweep: s})
	s.spansEntries = s.Finished == 0
	return Result{Outcome: "ACCEPTED", IDs: []uint64{s.ID}, Count: s.Matched}
}

// isPrioritySweep reports whether a bulk operation runs ahead of the others. From feature level 6
// on, small cancellations do.
func (m *Machine) isPrioritySweep(action uint32, matched uint64) bool {
	return m.level >= 6 && action == sweepCancel && matched <= 1000
}

// countRunningSweeps counts the unfinished bulk cancellations, updates and retries in m.sweeps.
func (m *Machine) countRunningSweeps() (n int) {
	for _, s := range m.sweeps {
		if s.Finished == 0 {
			n++
		}
	}
	return n
}

// finishSweep finishes s unless it is nil, and removes the oldest finished sweeps beyond
// maxFinishedSweeps.
func (m *Machine) finishSweep(s *Sweep) {
	if s == nil {
		return
	}
	s.Finished = m.now
	for len(m.sweeps) > maxFinishedSweeps+m.countRunningSweeps() {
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

// stateNames maps the state numbers in the log to names. They are in the API's order.
var stateNames = []string{"", Scheduled, Ready, Running, Stopping, Succeeded, Dead, Cancelled}

// matches reports whether a filter selects a task: all its conditions must hold.
func (m *Machine) matches(t *Task, f *fsmpb.TaskFilter) bool {
	if f.GetScheduledFor() != 0 && t.waitReason() != waitReasons[f.GetScheduledFor()] {
		return false
	}
	hasGroup := t.State == Dead || waitReasons[f.GetScheduledFor()] == "retry"
	if f.GetGroup() != 0 && (!hasGroup || m.errorGroup(t) != f.GetGroup()) {
		return false
	}
	inState := len(f.GetStates()) == 0 || slices.ContainsFunc(f.GetStates(), func(s uint32) bool { return stateNames[s] == t.State })
	inBatch := f.GetBatch() == 0 || (t.Batch == f.GetBatch() && m.batches[f.GetBatch()] != nil)
	hasLabels := !slices.ContainsFunc(f.GetLabels(), func(l *fsmpb.Label) bool {
		return !slices.ContainsFunc(t.labels, func(o *fsmpb.Label) bool { return o.GetKey() == l.GetKey() && o.GetValue() == l.GetValue() })
	})
	return inState && inBatch && hasLabels &&
		(f.GetQueue() == "" || t.Queue == f.GetQueue()) && (f.GetKind() == "" || t.Kind == f.GetKind()) &&
		(f.GetWaitsFor() == "" || t.matchesWaitFilter(f.GetWaitsFor())) &&
		(f.GetWorker() == "" || t.lastWorker() == f.GetWorker()) &&
		(f.GetSince() == 0 || t.Submitted >= f.GetSince()) && (f.GetUntil() == 0 || t.Submitted < f.GetUntil()) &&
		t.ID >= f.GetFirst() && (f.GetLast() == 0 || t.ID <= f.GetLast())
}

// waitReasons maps the numbers of TaskFilter.scheduled_for to names.
var waitReasons = []string{"", "delay", "retry", "snooze", "parents", "workflow"}

// waitReason returns why the task is SCHEDULED, or "" if it is in another state.
func (t *Task) waitReason() string {
	lastCause := ""
	if t.Attempts > 0 && len(t.pastAttempts) > 0 {
		lastCause = t.pastAttempts[len(t.pastAttempts)-1].cause
	}
	switch {
	case t.State != Scheduled:
		return ""
	case t.suspended:
		return "workflow"
	case len(t.pendingParents) > 0, t.heldBack:
		return "parents"
	case lastCause == "failed", lastCause == "timed_out":
		return "retry"
	case lastCause == "snoozed":
		return "snooze"
	}
	return "delay"
}

// lastWorker returns the worker that holds the task, or held it last.
func (t *Task) lastWorker() string {
	if t.Fence == 0 && len(t.pastAttempts) > 0 {
		return t.pastAttempts[len(t.pastAttempts)-1].worker
	}
	return t.Worker
}

// retryDead retries the matching tasks that are dead when the command is applied. A task whose
// unique key is taken stays dead. Error groups (tasks that died of similar errors) are processed in
// the order of their ids, and the tasks of a group in the order in which they died.
func (m *Machine) retryDead(c *fsmpb.RetryDead) Result {
	matched := m.all.sorted(func(t *Task) bool {
		return t.State == Dead && (c.GetQueue() == "" || t.Queue == c.GetQueue()) && (c.Kind == nil || t.Kind == c.GetKind()) &&
			(c.GetGroup() == 0 || m.errorGroup(t) == c.GetGroup())
	}, func(a, b *Task) int {
		return cmp.Or(cmp.Compare(m.errorGroup(a), m.errorGroup(b)), cmp.Compare(a.Finished, b.Finished), byID(a, b))
	})
	m.addBulkOp(&bulkOperation{kind: bulkRetryDead, until: m.now, remaining: idsOf(matched), initialTasks: idsOf(matched), dependents: c.GetDependents()})
	m.continueDependents()
	return Result{Outcome: "ACCEPTED", Count: uint64(len(matched))}
}

// finishDeadRetries completes all bulk retries of dead tasks, ignoring the entry's budget.
func (m *Machine) finishDeadRetries() {
	transitions, exhausted := m.budgetUsed, m.budgetExhausted
	m.budgetUsed, m.budgetExhausted = math.MinInt32, false
	m.advanceBulkOps(func(k *bulkOperation) bool { return k.kind == bulkRetryDead })
	m.budgetUsed, m.budgetExhausted = transitions, exhausted
}
