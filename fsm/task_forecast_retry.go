package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/index"
)

// forecastRetry returns the outcome of the operation's retry of t. It is Outdated for a task that only a
// retry by ID would run again.
func (m *Machine) forecastRetry(f *Forecast, t *Task, relation Relation) Outcome {
	var o Outcome
	switch {
	case t.State != Dead && t.State != Cancelled:
		return NotTerminal
	case relation == failedChild && !hasDiedInSaga(t):
		f.spreading.Add(t.ID) // one of its own children may have died in a saga
		return Abandoned
	case relation == Child, relation == failedChild, relation == Matched && !f.ByID && f.resumesWithCaller(m, t):
		f.spread(m, t) // its workflow retries it, and waits for capacity if necessary
		return Accepted
	case relation == Dependent:
		o = f.entries.planRetry(m, t, retryOptions{}, &f.retried)
	case f.ByID:
		o = f.entries.planRetry(m, t, retryOptions{change: f.Operation.GetChange(), redo: f.Redo, requesterToken: f.Token}, &f.retried)
	default:
		o = f.entries.planBulkRetry(m, t, retryOptions{change: f.Operation.GetChange(), requesterToken: f.Token}, &f.retried)
	}
	if o == Accepted {
		f.retried.Add(t.ID)
		f.spread(m, t)
	}
	return o
}

// resumesWithCaller is Machine.resumesWithCaller for the state after the retries that the forecast has
// found so far.
func (f *Forecast) resumesWithCaller(m *Machine, t *Task) bool {
	if m.isAbandonedWith(&f.entries.childFailures, t, nil) {
		return false
	}
	for t.IsChild() {
		t = m.taskMetadata(t.Extras.Follows)
		if t.Unfinished() || f.retried.Has(t.ID) {
			return t.Attempts == 0 || f.retried.Has(t.ID)
		}
	}
	return false
}

// childrenAfterRetry returns the waits for child tasks that t has after a retry, and the children that may only run
// again to compensate.
func (m *Machine) childrenAfterRetry(f *Forecast, t *Task) (resumed []*Wait, failed []uint64) {
	if t.Steps().Len() == 0 {
		return nil, nil
	}
	retried := *t
	steps := retried.ReplaceSteps(f.Redo.Kept(t.Steps()))
	if !m.isAbandonedWith(&f.entries.childFailures, t, nil) {
		_, resumed = m.withoutUnhandledFailures(steps)
	}
	return resumed, m.failedChildren(&retried)
}

// plannedEntries tracks the tasks that a dry run would retry or move, which take unique keys and capacity
// from the tasks after them. Its methods do not change the Machine.
type plannedEntries struct {
	takenUniqueKeys    map[KeyQuery]bool
	addedLengthByQueue map[string]queueLength // what the tasks add to each queue that has a length limit
	// fullQueues lists the ordered queues in which a bulk retry would skip a task because the queue is
	// full. To preserve the order, it would skip all later tasks of those queues too.
	fullQueues []string
	// childFailures replaces the Machine's own cache, which concurrent readers must not write to.
	childFailures unhandledChildFailureCache
}

// planBulkRetry is planRetry with the further rules of Machine.retryInBulk.
func (p *plannedEntries) planBulkRetry(m *Machine, t *Task, opts retryOptions, retried *index.IDSet) Outcome {
	name := destinationQueue(t, opts.change)
	switch {
	case slices.Contains(p.fullQueues, name):
		return QueueFull
	case m.isStale(t):
		return Outdated
	}
	o := p.planRetry(m, t, opts, retried)
	m.recordFullQueue(&p.fullQueues, name, o)
	return o
}

// planRetry returns the outcome of Machine.retryOne for the Dead or Cancelled task t, after the tasks in
// retried. If that is Accepted, it reserves t's key and capacity.
func (p *plannedEntries) planRetry(m *Machine, t *Task, opts retryOptions, retried *index.IDSet) Outcome {
	hasFailed := func(parent Parent) bool { return m.hasFailed(parent.Task) && !retried.Has(parent.Task) }
	switch {
	case !mayRetryOnlyToCompensate(t, opts.redo) && m.isAbandonedWith(&p.childFailures, t, nil):
		return Abandoned
	case slices.ContainsFunc(m.parentsToCheckBeforeRetry(t), hasFailed):
		return ParentFailed
	}
	opts.isDryRun = true
	if o := m.retryOutcomeWith(t, opts); o != Accepted {
		return o
	}
	if m.retryStartsTooLate(t, opts.change) {
		return NeverRuns
	}
	if t.Target() != nil { // the per-worker task of a broadcast needs neither a key nor capacity
		return Accepted
	}
	hasKey := t.Extras != nil && t.Extras.UniqueKey != ""
	if hasKey && p.takenUniqueKeys[m.UniqueKeyOf(t)] {
		return UniqueKeyTaken
	}
	o := p.reserveCapacity(m, t, opts.change)
	if o == Accepted && hasKey {
		if p.takenUniqueKeys == nil {
			p.takenUniqueKeys = make(map[KeyQuery]bool)
		}
		p.takenUniqueKeys[m.UniqueKeyOf(t)] = true
	}
	return o
}

// reserveCapacity adds t to the planned length of its queue after the change c, or returns QueueFull.
func (p *plannedEntries) reserveCapacity(m *Machine, t *Task, c *fsmpb.Change) Outcome {
	name := destinationQueue(t, c)
	q := m.queueStates[name]
	if q == nil || !q.hasLengthLimit() {
		return Accepted
	}
	added := p.addedLengthByQueue[name]
	added.tasks++
	added.bytes += m.bytesAfterRetryOrMove(t)
	if !q.hasCapacityFor(added) {
		return QueueFull
	}
	if p.addedLengthByQueue == nil {
		p.addedLengthByQueue = make(map[string]queueLength)
	}
	p.addedLengthByQueue[name] = added
	return Accepted
}
