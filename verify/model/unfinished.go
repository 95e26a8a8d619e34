package model

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// An entry changes at most 4,096 tasks beside those that its own commands name. A command for more
// tasks fixes the set at its log index, as a bulk operation, and following ticks do the rest.
// Where within that bound an entry stops is not promised: the model can be told which tasks each
// command has changed (Follow). It relies on that only where an entry may stop: when it has
// changed many tasks, or earlier entries have left much.

const (
	maxTransitions       = 4096
	minChangesBeforeStop = 500  // tasks that an entry changes before it may stop, whatever it does to each
	maxUnobservedChanges = 2000 // the same without Follow
)

// The kinds of bulk operations, in the order in which a tick continues them.
const (
	bulkCancelBatch = iota // cancelled; none of them starts
	bulkRetryDead          // retried
	bulkSweep              // cancelled; none of them starts
)

// bulkOperation is a command for many tasks.
type bulkOperation struct {
	kind      int
	remaining []uint64 // tasks that are not handled yet; by id, except for bulkRetryDead
	reason    string
	batch     *Batch
	sweep     *Sweep

	dependents bool  // of a retry: with those that were cancelled with them
	until      int64 // bulkRetryDead: a task that dies again after this time is no part of it

	action uint32 // bulkSweep: one of cancels, updates and retries
	change *fsmpb.Change
	token  uint64 // the token that has asked for it

	initialTasks []uint64 // bulkRetryDead: the tasks that it began with
	closedQueues []string // of a retry: ordered queues that take none of its tasks any more
}

// addBulkOp starts a new bulk operation, after unfinished ones of its kind.
func (m *Machine) addBulkOp(op *bulkOperation) {
	m.bulkOps = append(m.bulkOps, op)
	slices.SortStableFunc(m.bulkOps, func(a, b *bulkOperation) int { return cmp.Compare(a.kind, b.kind) })
	if op.kind != bulkSweep || !m.batchesHaveWork() {
		m.advanceBulkOps(func(o *bulkOperation) bool { return o.kind == op.kind && o.batch == op.batch })
	}
}

// continueUnfinished continues what earlier entries have left: batch by batch its records and its
// cancellation, then children of ended tasks, bulk retries, sweeps.
func (m *Machine) continueUnfinished() {
	for _, id := range m.Batches() {
		b := m.batches[id]
		m.createRecords(b)
		m.advanceBulkOps(func(op *bulkOperation) bool { return op.batch == b })
	}
	m.notifyDependents()
	m.advanceBulkOps(func(op *bulkOperation) bool { return op.kind == bulkRetryDead })
	m.continueDependents()
	if !m.batchesHaveWork() {
		m.advanceBulkOps(func(op *bulkOperation) bool { return op.kind == bulkSweep })
		m.continueDependents()
	}
}

// batchesHaveWork reports whether some batch has tasks without records, or tasks to cancel: sweeps
// wait for that.
func (m *Machine) batchesHaveWork() bool {
	for _, b := range m.batches {
		if m.batchHasWork(b) {
			return true
		}
	}
	return false
}

// batchHasWork reports whether ticks have tasks of a batch to create or cancel.
func (m *Machine) batchHasWork(b *Batch) bool {
	return b.Committed != 0 && b.created < b.Total || slices.ContainsFunc(m.bulkOps, func(op *bulkOperation) bool { return op.batch == b })
}

// advanceBulkOps continues some of the bulk operations, as far as the entry goes.
func (m *Machine) advanceBulkOps(match func(*bulkOperation) bool) {
	var urgent, others []*bulkOperation
	for _, op := range m.bulkOps {
		if op.kind == bulkSweep && m.isUrgentSweep(op.action, op.sweep.Matched) {
			urgent = append(urgent, op)
		} else {
			others = append(others, op)
		}
	}
	for _, op := range slices.Concat(urgent, others) {
		if !match(op) {
			continue
		}
		for len(op.remaining) > 0 && !m.budgetExhausted {
			if id := op.remaining[0]; !m.stillApplies(op, id) || m.mayContinueIf(id, op.changeMatcher(m.tasks[id])) {
				op.remaining = op.remaining[1:]
				m.applyBulkOp(op, id)
			}
		}
		if m.budgetExhausted {
			return
		}
		m.bulkOps = slices.DeleteFunc(m.bulkOps, func(o *bulkOperation) bool { return o == op })
		m.finishSweep(op.sweep)
	}
}

// changeMatcher returns how to recognize what a bulk operation does to a task. Dependents also change after a
// command, when they learn of the ends of their parents.
func (op *bulkOperation) changeMatcher(t *Task) func(Change) bool {
	switch {
	case op.kind == bulkRetryDead, op.action == sweepRetry:
		return t.wasRetried
	case op.action == sweepUpdate:
		return anyChange
	}
	return Change.stopped
}

// stillApplies reports whether a bulk operation still has to change a task: not if it has ended by
// itself, or is no longer dead.
func (m *Machine) stillApplies(op *bulkOperation, id uint64) bool {
	t := m.tasks[id]
	switch {
	case t == nil, m.isRetriedViaParent(op, t), slices.Contains(op.closedQueues, cmp.Or(op.change.GetQueue(), t.Queue)):
		return false
	case op.action == sweepUpdate:
		return m.updateOutcome(t, op.change, op.token) == "ACCEPTED" && !m.leavesHeadBehind(t, op.change)
	case op.action == sweepRetry:
		return m.retryOutcomeWith(t, op.change, op.token) == "ACCEPTED" && m.isWanted(t) && m.unsuccessfulParent(t) == 0
	case op.kind == bulkRetryDead:
		return t.State == Dead && t.Finished <= op.until && m.retryOutcome(t) == "ACCEPTED" && m.isWanted(t) && m.unsuccessfulParent(t) == 0
	}
	return !t.Terminal() && !t.isCancelling()
}

func (m *Machine) applyBulkOp(op *bulkOperation, id uint64) {
	applies, leftToParent := m.stillApplies(op, id), m.isRetriedViaParent(op, m.tasks[id])
	done := applies || leftToParent && (op.change == nil || m.changeChild(m.tasks[id], op))
	if op.sweep != nil {
		op.sweep.countTask(done)
	}
	switch {
	case leftToParent:
	case !applies:
		m.closeFullOrderedQueue(op, m.tasks[id])
	case op.action == sweepUpdate:
		m.applyChange(m.tasks[id], op.change)
	case op.kind == bulkRetryDead, op.action == sweepRetry:
		m.retryWith(m.tasks[id], false, op.change)
		if op.dependents {
			m.retryDependents(id)
		}
	default:
		m.cancelOne(id, op.reason)
	}
}

// isRetriedViaParent reports whether a bulk retry leaves a child as it is, because a workflow above it is retried as well.
func (m *Machine) isRetriedViaParent(op *bulkOperation, t *Task) bool {
	if m.level < 5 || op.kind != bulkRetryDead && op.action != sweepRetry || t == nil || !t.isChild || !t.Terminal() || t.State == Succeeded || !m.isWanted(t) {
		return false
	}
	caller := m.tasks[t.Follows]
	if !caller.Terminal() {
		return caller.Attempts == 0
	}
	return caller.State == Dead && caller.Finished <= op.until && slices.Contains(op.initialTasks, caller.ID) || m.isRetriedViaParent(op, caller)
}

// closeFullOrderedQueue ends a bulk retry for an ordered queue if a task was skipped only because that queue is full.
func (m *Machine) closeFullOrderedQueue(op *bulkOperation, t *Task) {
	if t == nil || m.level < 5 || op.action != sweepRetry && (op.kind != bulkRetryDead || t.State != Dead || t.Finished > op.until) {
		return
	}
	queue := cmp.Or(op.change.GetQueue(), t.Queue)
	if m.retryOutcomeWith(t, op.change, op.token) == "QUEUE_FULL" && m.isWanted(t) && m.unsuccessfulParent(t) == 0 &&
		m.queues[queue].settings.GetOrdered() != unordered && !slices.Contains(op.closedQueues, queue) {
		op.closedQueues = append(op.closedQueues, queue)
	}
}

// awaitsCancel reports whether a task must not start because a bulk operation is still to cancel
// it.
func (m *Machine) awaitsCancel(id uint64) bool {
	return slices.ContainsFunc(m.bulkOps, func(op *bulkOperation) bool { return op.action == sweepCancel && op.has(id) })
}

func (op *bulkOperation) has(id uint64) bool {
	_, found := slices.BinarySearch(op.remaining, id)
	return op.kind != bulkRetryDead && found
}

// drop removes a task from a bulk operation.
func (op *bulkOperation) drop(id uint64) {
	i, _ := slices.BinarySearch(op.remaining, id)
	op.remaining = slices.Delete(slices.Clone(op.remaining), i, i+1)
}

// cancelEncountered cancels at once the tasks that a command found while it looked for tasks to start, or
// to replace, and that a bulk operation is still to cancel; expired ones expire. It keeps their order,
// which decides the ids of their follow-ups.
func (m *Machine) cancelEncountered() {
	type found struct {
		k     *bulkOperation
		id    uint64
		order int
	}
	var all []found
	for _, k := range slices.Backward(m.bulkOps) {
		for _, id := range k.remaining {
			if c, changed := m.observedChange(id); changed && k.action == sweepCancel && c.Stopped {
				all = append(all, found{k, id, c.Order})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b found) int { return cmp.Compare(a.order, b.order) })
	for _, f := range all {
		t := m.tasks[f.id]
		if t == nil || !t.isWaiting() || !f.k.has(t.ID) {
			continue
		}
		if slices.ContainsFunc(t.parents, func(parent uint64) bool { return t.pendingParents[parent] && m.finishedParents[parent] != "" }) {
			continue // it has changed because it was notified of its parent's end, after the command
		}
		if at := t.expiryTime(); at != 0 && at <= m.now {
			m.expire(t)
			continue
		}
		f.k.drop(t.ID)
		m.applyBulkOp(f.k, t.ID)
	}
}

// removeFromSweeps removes a retried task from the sweeps that were to cancel its earlier
// generation.
func (m *Machine) removeFromSweeps(id uint64) {
	for _, op := range m.bulkOps {
		if op.sweep != nil && op.has(id) {
			op.drop(id)
			op.sweep.countTask(false)
		}
	}
}

// describePendingWork lists what is left to following ticks.
func (m *Machine) describePendingWork() (names []string) {
	for _, b := range m.batches {
		if b.Committed != 0 && b.created < b.Total {
			names = append(names, "records of a batch")
		}
	}
	for _, op := range m.bulkOps {
		names = append(names, []string{"a cancelled batch", "a bulk retry", "a sweep"}[op.kind])
	}
	if t := m.oldestBusyBroadcast(); t != nil {
		switch b := t.broadcast; {
		case b.cancelling:
			names = append(names, "cancelled targets")
		case b.retrying:
			names = append(names, "retried targets")
		default:
			names = append(names, "an audience")
		}
	}
	for _, s := range m.schedules {
		if s.replacedUpTo != 0 {
			names = append(names, "replaced tasks of a schedule")
		}
	}
	if len(m.finishedParents) > 0 {
		names = append(names, "children")
	}
	if len(m.pendingReviews) > 0 || m.nextFanOutMove() != nil {
		names = append(names, "a cascade")
	}
	if len(m.retriedParents) > 0 {
		names = append(names, "retried dependents")
	}
	return names
}
