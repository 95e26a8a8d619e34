package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// retryOptions specifies how a task is retried.
type retryOptions struct {
	// ignoreDependencies retries the task without waiting for its parents. It also allows the retry
	// of a child task whose workflow has continued without it.
	ignoreDependencies bool
	// waitsForGroupLimit means that the task is a child task that must wait because of its group's
	// concurrency limit. It is used only at feature level 4.
	waitsForGroupLimit bool
	redo               Redo
	keepsSteps         bool // the client has asked to keep all steps, even for a new payload
	// failedStep names a step that runs again even if the handler has reacted to its failure.
	failedStep string
	// retryDependents also retries the tasks that were cancelled because this task failed.
	retryDependents bool
	change          *fsmpb.Change // may be nil
	// requesterToken is the number of the token that requested the retry and its change to the
	// task.
	requesterToken uint64
	// isDryRun keeps the checks from making room for a queue that does not exist yet.
	isDryRun bool

	// archivedAncestorsByID holds the archived workflows that have started the task as a child,
	// directly or indirectly.
	archivedAncestorsByID map[uint64]*Task
}

// RedoOf returns the steps that a Retry command runs again.
func RedoOf(c *fsmpb.Retry) Redo {
	return Redo{From: c.GetFromStep(), All: c.KeepSteps != nil && !c.GetKeepSteps()}
}

// retry applies a Retry command, which makes Dead and Cancelled tasks run again under their old
// ids.
func (m *Machine) retry(c *fsmpb.Retry) Result {
	r := Result{Outcome: Accepted, Outcomes: make([]Outcome, len(c.GetTasks()))}
	opts := retryOptions{ignoreDependencies: c.GetAtOnce(), retryDependents: c.GetDependents(), change: c.GetChange(), requesterToken: m.callerToken()}
	if m.atLevel(feature.Workflows) {
		opts.redo = RedoOf(c)
		opts.keepsSteps = c.GetKeepSteps()
		opts.failedStep = c.GetFailedStep()
	}
	m.archive.settleParents(c.GetSettledParents())
	for i, id := range c.GetTasks() {
		var cause uint64
		if i == 0 && len(c.Archived)+len(c.ArchivedBlobs) > 0 {
			r.Outcomes[i], cause = m.retryWithArchived(id, c, opts)
		} else {
			r.Outcomes[i], cause = m.retryByID(id, opts)
		}
		if cause != 0 {
			r.IDs = slices.Grow(r.IDs, len(c.GetTasks()))[:len(c.GetTasks())]
			r.IDs[i] = cause
		}
	}
	m.continueDependentRetries()
	return r
}

// retryByID retries a task, and returns the outcome. For ParentFailed, cause is the failed parent.
// For ResultGone, it is the missing child task.
func (m *Machine) retryByID(id uint64, opts retryOptions) (_ Outcome, cause uint64) {
	t, o := m.findTask(id)
	if t != nil {
		o = m.retryOne(t, opts)
	}
	if o == ParentFailed {
		return o, m.parentBlockingRetry(t)
	}
	if o == ResultGone && m.atLevel(feature.ReloadedChildren) {
		return o, m.ChildWithMissingResult(t, opts.redo)
	}
	return o, 0
}

// retryOne retries a task if that is allowed. Every retry that a client requests passes through it:
// by id, by filter, of dead letters and of dependents.
func (m *Machine) retryOne(t *Task, opts retryOptions) Outcome {
	if t.State != Dead && t.State != Cancelled {
		return NotTerminal
	}
	isAbandoned := !opts.ignoreDependencies && m.isAbandoned(t, opts.archivedAncestorsByID)
	switch {
	case opts.redo.From != "" && !t.Steps().Has(opts.redo.From):
		return NoStep
	case isAbandoned && !mayRetryOnlyToCompensate(t, opts.redo):
		return Abandoned
	case !opts.ignoreDependencies && m.parentBlockingRetry(t) != 0:
		return ParentFailed
	case m.keepsOutdatedSteps(t, opts):
		return StepsRecorded
	}
	if o := m.retryOutcomeWith(t, opts); o != Accepted && !(base.Mutated("W3") && o == UniqueKeyTaken) {
		return o
	}
	if m.retryStartsTooLate(t, opts.change) {
		return NeverRuns
	}
	if !m.callerMayUseBlobs(record.NewBlobs(opts.change.GetPayloadBlob(), "", nil)) {
		return NoBlob
	}
	opts.ignoreDependencies = opts.ignoreDependencies && !m.followsOlderVersion(t)
	m.retryTask(m.queueStates[t.Queue], t, opts)
	if opts.change != nil {
		retried, _ := m.tasks.Get(t.ID)
		m.applyChange(retried, m.resolveKeepStartOption(opts.change, t))
	}
	if isAbandoned {
		m.cancelRetriedSaga(t.ID, ReasonCaller)
	}
	if opts.retryDependents {
		m.dependencies.planRetry(t.ID)
		m.noteRetriedParent(t.ID)
	}
	return Accepted
}

// retryStartsTooLate reports whether the change c, which may be nil, postpones a retry of t beyond its new
// deadline.
func (m *Machine) retryStartsTooLate(t *Task, c *fsmpb.Change) bool {
	return t.TimeLimitAt() != 0 && m.startsTooLate(c, base.AddTime(m.now, t.Extras.TimeLimit))
}

// retryOutcome returns Accepted if a Dead or Cancelled task can be retried, and otherwise the
// reason why not.
//
// A broadcast creates one task for each worker, and these tasks have further rules:
//   - If the broadcast has finished without success, retrying one of its tasks makes the broadcast
//     run again. The checks then apply to the broadcast.
//   - They cannot be retried while the broadcast is being cancelled.
//   - Once retention has removed one of them, neither they nor the broadcast can be retried.
func (m *Machine) retryOutcome(t *Task) Outcome { return m.retryOutcomeWith(t, retryOptions{}) }

// retryOutcomeWith is like retryOutcome for a retry that may also change the task.
func (m *Machine) retryOutcomeWith(t *Task, opts retryOptions) Outcome {
	switch {
	case t.IsReplaced() && !base.Mutated("S28"):
		return Outdated
	case opts.change != nil && !allowsChange(t, opts.change):
		return NotChangeable
	case m.isMissingChildResult(t, opts.redo):
		return ResultGone
	}
	target := t.Target() != nil
	if target {
		t = m.broadcastOfTarget(t)
	}
	if t.Broadcast() != nil && m.broadcasts.hasTrimmedTargets(t) {
		return Forgotten
	}
	if target {
		switch t.State {
		case Stopping:
			return NotTerminal
		case Running, Succeeded:
			return Accepted
		}
	}
	if !m.isUniqueKeyFree(t) {
		return UniqueKeyTaken
	}
	if name := destinationQueue(t, opts.change); opts.isDryRun && m.queueStates[name] == nil {
		return m.TrustOutcome(t, name, opts.requesterToken)
	}
	return m.checkRetryOrMove(t, opts.change, opts.requesterToken)
}

// WasCancelledWithParent reports whether t was cancelled before it started, because a parent did
// not succeed.
func WasCancelledWithParent(t *Task) bool {
	return t.State == Cancelled && t.Reason == ReasonParent && t.Attempts == 0 && t.Error != "" && t.Extras != nil && len(t.Extras.After) > 0
}

// waitForParentsAgain makes a task that is being retried depend on the latest run of each parent,
// because the parents may have been retried too. It reports whether t has to wait for one of them.
// t must be a copy of the stored task.
func (m *Machine) waitForParentsAgain(t *Task) bool {
	if !m.atLevel(feature.RetryDependents) || t.Extras == nil || len(t.Extras.After) == 0 {
		return false
	}
	x := t.EditExtras()
	x.After = slices.Clone(x.After)
	for i := range x.After {
		p := &x.After[i]
		if u, ok := m.tasks.Get(p.Task); ok {
			p.Generation = u.Generation
		}
		// t may have been cancelled while the notification of the parent's earlier outcome was
		// still on its way. Remove t from that notification's list, so that the old outcome does
		// not affect the retry.
		if children := m.dependencies.dependentsToNotifyByParent[p.Task]; len(children) > 0 {
			if at, found := slices.BinarySearch(children, t.ID); found {
				m.dependencies.dependentsToNotifyByParent[p.Task] = slices.Delete(children, at, at+1)
			}
		}
	}
	x.Waiting = m.countPendingEdges(t) > 0
	return x.Waiting
}

// continueDependentRetries retries the tasks that were cancelled because a parent failed, after
// that parent was retried (see dependencyGraph.planRetry). It proceeds one task at a time within
// the log entry's work budget, and continues with the cancelled dependents of each task that it
// retries.
//
// A task stays cancelled if another of its parents has failed, or if it cannot be retried. Bulk
// retries of dead tasks run first, because they may retry that other parent.
func (m *Machine) continueDependentRetries() {
	for m.workBudget > 0 && len(m.deadLetters.retries) == 0 {
		parent, after, ok := m.dependencies.retryCursorByParent.Min()
		if !ok {
			return
		}
		id := uint64(0)
		for id = range m.dependencies.cancelledDependentsByParent[parent].From(after + 1) {
			break
		}
		if id == 0 {
			m.dependencies.retryCursorByParent.Delete(parent)
			continue
		}
		m.workBudget--
		m.dependencies.retryCursorByParent.Set(parent, id)
		t, _ := m.tasks.Get(id)
		m.retryOne(t, retryOptions{retryDependents: true})
	}
}
