package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// This file has the rules for workflows below feature level 4. They must not change, because old
// logs are replayed with them. At those levels, a workflow waits for at most one timer, signal or
// child task, and only while it is suspended. It accepts one signal of each name, and records no
// failed steps.

// The limits on the number and the total size of a workflow's steps below feature level 4.
const (
	maxStepsBelowLevel4     = 1000
	maxStepBytesBelowLevel4 = 1 << 20
)

func canAddStepBelowLevel4(s *Steps, size int) bool {
	return len(s.Done) < maxStepsBelowLevel4 && s.Size()+size <= maxStepBytesBelowLevel4
}

func (m *Machine) checkpointBelowLevel4(c *fsmpb.Checkpoint) Result {
	outcomes := make([]Outcome, len(c.GetItems()))
	for i, it := range c.GetItems() {
		t, o := m.checkFence(attemptReport{workerID: c.GetWorker(), workerBootID: c.GetBoot(), task: it.GetTask(), fence: it.GetFence()})
		switch o {
		case Accepted:
			o = m.recordStepBelowLevel4(t, it)
		case Conflict: // the worker has already completed, failed or released the attempt
			o = staleOutcome(t)
		}
		outcomes[i] = o
	}
	return Result{Outcome: Accepted, Outcomes: outcomes}
}

func (m *Machine) recordStepBelowLevel4(old *Task, c *fsmpb.StepDone) Outcome {
	step := Step{
		Kind: StepRun, Name: c.GetName(),
		Result: c.GetResult(), ContentType: c.GetContentType(), At: m.now, Fence: c.GetFence(),
	}
	if o := compareStep(old.Steps(), &step); o != Accepted {
		return o
	}
	if !canAddStepBelowLevel4(old.Steps(), step.Size()) {
		return StepsFull
	}
	q := m.queueStates[old.Queue]
	t := *old
	t.Crashes = 0
	t.SoloCrashes = 0
	t.EditSteps().Add(step)
	q.updateRequiredWorkerFeatures(&t)
	m.put(q, old, &t)
	m.emit(Event{Kind: StepRecorded, Task: &t, Fence: step.Fence, Name: step.Name})
	return Accepted
}

func (m *Machine) failOrSuspendBelowLevel4(q *queueState, t *Task, c *fsmpb.Failure) {
	if c.GetPark() != nil {
		m.suspendBelowLevel4(q, t, c.GetDigest(), c.GetPark())
	} else {
		m.failAttempt(q, t, reportedFailure(c))
	}
}

// suspendBelowLevel4 finishes an attempt, and suspends its workflow until one timer, signal or
// child task arrives. If that has already happened, it requeues the workflow instead. It is used
// below feature level 4.
func (m *Machine) suspendBelowLevel4(q *queueState, old *Task, digest uint64, p *fsmpb.Park) {
	if !canAddStepBelowLevel4(old.Steps(), 0) {
		m.failForFullHistory(q, old, digest)
		return
	}
	t := *old
	s := t.EditSteps()
	t.EndAttempt(EndedAttempt{Cause: CauseParked, Verb: VerbFail, Digest: digest, At: m.now})
	t.SetResult(&record.NoResultFields, "")
	w := &Wait{Kind: StepKind(p.GetKind()), Name: p.GetName(), Since: m.now}
	switch {
	case s.Find(w.StepKey) != nil: // the step arrived during the attempt
		m.requeue(q, old, &t, CauseParked)
		return
	case p.GetCall() != nil:
		m.lastTaskID++
		w.Task = m.lastTaskID
	case p.GetPatience() > 0 || w.Kind != StepSignal:
		w.Until = base.AddTime(m.now, max(p.GetPatience(), 0))
	}
	s.AddWaits([]*Wait{w})
	m.suspendTask(q, old, &t)
	if w.Task != 0 {
		m.createTaskWithID(w.Task, childSpec(p), &taskOrigin{predecessorID: t.ID, creatorToken: t.Maker, fallbackQueue: q})
	}
}

// recordChildOutcomeBelowLevel4 records the result or error of a finished child task in s, the
// steps of the workflow that waits for it. Unlike at later feature levels, child is never nil.
func (m *Machine) recordChildOutcomeBelowLevel4(s *Steps, w *Wait, child *Task) {
	step := Step{StepKey: w.StepKey, Task: w.Task}
	switch {
	case child.State != Succeeded:
		step.Error = m.childError(child)
	case s.Size()+len(child.Result) <= maxCopiedResultBytes:
		step.Result = child.Result
		step.ContentType = child.ResultContentType
	default:
		step.Error = ErrorTooLarge
	}
	m.recordExternalStep(s, step, w)
}

// signalBelowLevel4 applies a Signal command below feature level 4. It does not check permissions,
// because at those levels only package rpc checks them.
func (m *Machine) signalBelowLevel4(c *fsmpb.Signal) Result {
	t, o := m.findTask(c.GetTask())
	switch {
	case t == nil:
	case t.State.Terminal(), t.Cancelling():
		o = AlreadyTerminal
	case t.Broadcast() != nil:
		o = NoHandler
	default:
		o = m.recordSignalBelowLevel4(t, c)
	}
	return Result{Outcome: o}
}

func (m *Machine) recordSignalBelowLevel4(t *Task, c *fsmpb.Signal) Outcome {
	s := t.Steps()
	step := Step{Kind: StepSignal, Name: c.GetName(), Result: c.GetPayload(), ContentType: c.GetContentType()}
	if o := compareStep(s, &step); o != Accepted {
		return o
	}
	if s.FindWait(step.StepKey) == nil && !canAddStepBelowLevel4(s, step.Size()) {
		return StepsFull
	}
	m.deliverSignal(t, step)
	return Accepted
}

// dropFailedStepsBelowLevel4 drops all failures and timeouts from the history of a task that is retried.
func dropFailedStepsBelowLevel4(q *queueState, t *Task) {
	failed := func(s Step) bool { return s.Error != "" }
	t.ReplaceSteps(slices.DeleteFunc(slices.Clone(t.Steps().Done), failed), nil)
	q.updateRequiredWorkerFeatures(t)
}
