package model

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Each entry has a budget: it changes at most 4,096 tasks in addition to those that its commands
// name. A command that affects more tasks becomes a bulk operation, which fixes its set of tasks at
// its log index, and which later ticks continue. The exact point at which an entry stops is
// unspecified, so Follow can tell the model which tasks each command has changed. The model relies
// on that only where an entry may stop, which is after it has changed many tasks, or when earlier
// entries have left pending work.

const (
	maxTransitions             = 4096
	minChangesBeforeEntryStops = 500 // an entry changes at least this many tasks before it may stop, whatever the changes are
	// maxUnobservedChanges is how many changes the model assumes to fit into one entry, if its
	// caller does not report the real state machine's changes with Machine.Follow.
	maxUnobservedChanges = 2000
)

// The kinds of bulk operations, in the order in which a tick continues them.
const (
	bulkCancelBatch = iota // cancels a batch's tasks, none of which may start
	bulkRetryDead          // retries dead tasks
	// bulkSweep cancels, updates or retries the tasks that match a filter. None of the tasks that
	// it has to cancel may start.
	bulkSweep
)

// bulkOperation is the progress of a command that affects many tasks.
type bulkOperation struct {
	kills     bool // a cancellation kills its tasks instead
	kind      int
	remaining []uint64 // the unprocessed tasks, ordered by id except for bulkRetryDead
	reason    string
	batch     *Batch
	sweep     *Sweep

	// dependents is set if a retry also retries the tasks that were cancelled because they depend
	// on the retried ones.
	dependents bool
	until      int64 // bulkRetryDead: a task that dies again after this time is skipped

	action uint32 // bulkSweep: sweepCancel, sweepUpdate or sweepRetry
	change *fsmpb.Change
	token  uint64 // the token that requested the operation

	initialTasks []uint64 // bulkRetryDead: the tasks that matched at the start
	// closedQueues lists the ordered queues in which this operation, a retry, retries no more
	// tasks.
	closedQueues []string
}

// addBulkOp queues a new bulk operation behind the unfinished ones of its kind, and advances it if
// possible.
func (m *Machine) addBulkOp(op *bulkOperation) {
	m.bulkOps = append(m.bulkOps, op)
	slices.SortStableFunc(m.bulkOps, func(a, b *bulkOperation) int { return cmp.Compare(a.kind, b.kind) })
	if op.kind != bulkSweep || !m.batchesHaveWork() {
		m.advanceBulkOps(func(o *bulkOperation) bool { return o.kind == op.kind && o.batch == op.batch })
	}
}

// continueUnfinished continues the work that earlier entries have left. For each batch, it creates
// records and continues a cancellation. Then it notifies the dependents of finished tasks, and
// continues bulk retries and sweeps.
func (m *Machine) continueUnfinished() {
	for _, id := range m.Batches() {
		b := m.batches[id]
		m.createRecords(b)
		m.advanceBulkOps(func(op *bulkOperation) bool { return op.batch == b })
	}
	m.notifyDependents()
	m.submitOwedCallbacks()
	m.advanceBulkOps(func(op *bulkOperation) bool { return op.kind == bulkRetryDead })
	m.continueDependents()
	if !m.batchesHaveWork() {
		m.advanceBulkOps(func(op *bulkOperation) bool { return op.kind == bulkSweep })
		m.continueDependents()
	}
}

// batchesHaveWork reports whether any batch has records to create or tasks to cancel. Bulk
// operations by filter (sweeps) wait until that work is done.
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
	return (b.Committed != 0 && b.created < b.Total) || slices.ContainsFunc(m.bulkOps, func(op *bulkOperation) bool { return op.batch == b })
}

// advanceBulkOps continues the matching bulk operations until the entry's budget is used up.
func (m *Machine) advanceBulkOps(match func(*bulkOperation) bool) {
	var urgent, others []*bulkOperation
	for _, op := range m.bulkOps {
		if op.kind == bulkSweep && m.isPrioritySweep(op.action, op.sweep.Matched) {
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
			if id := op.remaining[0]; !m.stillApplies(op, id) || m.isSparedInBulk(op, m.tasks[id]) || m.mayContinueIf(id, op.changeMatcher(m.tasks[id])) {
				op.remaining = op.remaining[1:]
				m.applyBulkOp(op, id, false)
			}
		}
		if m.budgetExhausted {
			return
		}
		m.bulkOps = slices.DeleteFunc(m.bulkOps, func(o *bulkOperation) bool { return o == op })
		m.finishSweep(op.sweep)
	}
}

// changeMatcher returns a predicate that recognizes the change that a bulk operation makes to a
// task. A task that the real state machine has changed was not necessarily reached by the
// operation. It may instead have been notified, after the command, that its parent has finished.
func (op *bulkOperation) changeMatcher(t *Task) func(Change) bool {
	switch {
	case op.kind == bulkRetryDead, op.action == sweepRetry:
		return t.wasRetried
	case op.action == sweepUpdate:
		return anyChange
	}
	return Change.stopped
}

// stillApplies reports whether a bulk operation still has to change a task. It does not if, for
// example, a task to cancel has finished, or a task to retry is no longer dead.
func (m *Machine) stillApplies(op *bulkOperation, id uint64) bool {
	t := m.tasks[id]
	switch {
	case t == nil, m.isRetriedViaParent(op, t), slices.Contains(op.closedQueues, cmp.Or(op.change.GetQueue(), t.Queue)):
		return false
	case op.action == sweepUpdate:
		return m.updateOutcome(t, op.change, op.token) == "ACCEPTED" && !m.leavesHeadBehind(t, op.change)
	case (op.action == sweepRetry || op.kind == bulkRetryDead) && (m.isSkippedInBulk(t) || m.retryStartsTooLate(t, op.change)):
		return false
	case op.action == sweepRetry:
		return m.retryOutcomeWith(t, op.change, op.token) == "ACCEPTED" && m.mayRunAgain(t) && m.unsuccessfulParent(t) == 0
	case op.kind == bulkRetryDead:
		return t.State == Dead && t.Finished <= op.until && m.retryOutcome(t) == "ACCEPTED" && m.mayRunAgain(t) && m.unsuccessfulParent(t) == 0
	case op.kills:
		return m.killOutcome(t) == "ACCEPTED"
	}
	return !t.Terminal() && !t.isCancelling()
}

// applyBulkOp applies a bulk operation to one of its tasks. isEarly is set if the operation has not reached
// the task yet.
func (m *Machine) applyBulkOp(op *bulkOperation, id uint64, isEarly bool) {
	applies := m.stillApplies(op, id)
	leftToParent := m.isRetriedViaParent(op, m.tasks[id])
	done := applies || (leftToParent && (op.change == nil || m.changeChild(m.tasks[id], op)))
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
	case op.kills:
		m.stopWithoutCompensating(m.tasks[id], Dead, op.reason)
	case !isEarly && m.isSparedInBulk(op, m.tasks[id]):
	default:
		m.cancelOne(id, op.reason)
	}
}

// isRetriedViaParent reports whether a bulk retry skips a child because an ancestor workflow is
// also retried.
func (m *Machine) isRetriedViaParent(op *bulkOperation, t *Task) bool {
	if m.level < 5 || (op.kind != bulkRetryDead && op.action != sweepRetry) || t == nil || !t.isChild || !t.Terminal() || t.State == Succeeded || !m.isWantedByParent(t) {
		return false
	}
	caller := m.tasks[t.Follows]
	if !caller.Terminal() {
		return caller.Attempts == 0
	}
	return (caller.State == Dead && caller.Finished <= op.until && slices.Contains(op.initialTasks, caller.ID)) || m.isRetriedViaParent(op, caller)
}

// closeFullOrderedQueue stops a bulk retry for an ordered queue if it has skipped a task only
// because that queue is full. Later tasks would otherwise overtake the skipped one.
func (m *Machine) closeFullOrderedQueue(op *bulkOperation, t *Task) {
	if t == nil || m.level < 5 || m.isSkippedInBulk(t) || (op.action != sweepRetry && (op.kind != bulkRetryDead || t.State != Dead || t.Finished > op.until)) {
		return
	}
	queue := cmp.Or(op.change.GetQueue(), t.Queue)
	if m.retryOutcomeWith(t, op.change, op.token) == "QUEUE_FULL" && m.mayRunAgain(t) && m.unsuccessfulParent(t) == 0 &&
		m.queues[queue].settings.GetOrdered() != unordered && !slices.Contains(op.closedQueues, queue) {
		op.closedQueues = append(op.closedQueues, queue)
	}
}

// awaitsCancel reports whether a task must not start because a bulk operation still has to cancel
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

// applyPendingCancelsEarly handles tasks that a bulk operation has yet to cancel. If the current
// command comes across such a task while it searches for tasks to start or replace, the task is
// cancelled immediately. An expired task expires instead.
//
// The tasks are processed in the order of the real state machine, because that order determines the
// ids of their follow-up tasks.
func (m *Machine) applyPendingCancelsEarly() {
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
			// The command did not stop the task. That happened afterwards, when the task was
			// notified that its parent had finished.
			continue
		}
		if at := t.expiryTime(); at != 0 && at <= m.now {
			m.expire(t)
			continue
		}
		f.k.drop(t.ID)
		m.applyBulkOp(f.k, t.ID, true)
	}
}

// removeFromSweeps removes a retried task from the bulk operations that had matched it before the
// retry, so that they do not cancel it.
func (m *Machine) removeFromSweeps(id uint64) {
	for _, op := range m.bulkOps {
		if op.sweep != nil && op.has(id) {
			op.drop(id)
			op.sweep.countTask(false)
		}
	}
}

// describePendingWork lists the work that remains for later ticks.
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
		if s.cancelTasksUpToID != 0 {
			names = append(names, "replaced tasks of a schedule")
		}
	}
	if len(m.finishedParents) > 0 {
		names = append(names, "children")
	}
	if len(m.pendingReconciles) > 0 || m.nextChildToAdmitOrHold() != nil {
		names = append(names, "a cascade")
	}
	if m.nextOwingTask() != nil {
		names = append(names, "callbacks")
	}
	if len(m.retriedParents) > 0 {
		names = append(names, "retried dependents")
	}
	return names
}
