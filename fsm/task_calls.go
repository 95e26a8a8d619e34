package fsm

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// A workflow can start a child task and wait for its outcome. The code refers to this as a call,
// and to the workflow as the child's caller.
//
// A child's lifetime is tied to its caller. The child is cancelled when the caller finishes. From
// feature level 4 on, retrying the caller also retries the child, which keeps its recorded steps
// and does not repeat them (S25). task_cascade.go implements both rules.

const (
	// maxCopiedResultBytes limits the copying of child tasks' results into their caller's history.
	// A result is copied only if the history then stays within this size.
	maxCopiedResultBytes = 1 << 20
	// minChildErrorBytes is the length to which a child task's error is truncated if the whole
	// error would make the calling workflow's history too large.
	minChildErrorBytes = 32
	// maxInheritedLabels is the number of labels at which a child task stops inheriting those of
	// its caller.
	maxInheritedLabels = 16
)

// createChildTasks creates the child tasks that the workflow caller has just asked for. waits lists
// the timers, signals and child tasks that the workflow has begun to wait for, and requests[i] is
// the worker's request for waits[i].
func (m *Machine) createChildTasks(q *queueState, caller *Task, waits []*Wait, requests []*fsmpb.Park) {
	if !m.atLevel(feature.Cascades) {
		m.createChildTasksAtLevel4(q, caller, waits, requests)
		return
	}
	m.copyLimitsToChildren(caller)
	for i, w := range waits {
		if w.Task == 0 {
			continue
		}
		spec := childSpec(requests[i])
		if !requests[i].GetNoInherit() {
			inheritFromCaller(spec, caller)
		}
		fanOut := record.NewFanOut(w.Group, w.Limit)
		m.createTaskWithID(w.Task, spec, &taskOrigin{
			predecessorID: caller.ID, isChildTask: true, creatorToken: m.callerToken(), fallbackQueue: q,
			depth: caller.Depth() + 1, cancelSignal: requests[i].GetCancelSignal(),
			fanOut: fanOut, waitsForGroupLimit: m.childTasks.isFanOutFull(caller.ID, fanOut),
			sharesWorkflowKeyOrder: m.hasStartedAncestorWithKey(caller, queueName(spec.GetQueue()), spec.GetConcurrencyKey()),
		})
	}
	// This check of the blob limits must come last, because the children own all their blobs only
	// once they are all created.
	m.throttleIfChildQueuesLackSpace(caller, requests)
}

// childSpec returns the spec of the child task that a workflow requests. It first removes the keys
// and dependencies that a child task cannot have.
func childSpec(request *fsmpb.Park) *fsmpb.TaskSpec {
	spec := request.GetCall()
	clearTaskIdentity(spec)
	spec.After = nil
	spec.AfterItems = nil
	return spec
}

// inheritFromCaller copies the priority, labels and trace context of the workflow caller to the
// spec of its child task. Values that the spec sets itself take precedence.
func inheritFromCaller(spec *fsmpb.TaskSpec, caller *Task) {
	// A priority of 0 is not inherited, so that the default of the child's queue applies.
	if spec.Priority == nil && caller.Priority != 0 {
		spec.Priority = new(caller.Priority)
	}
	spec.Labels = slices.Clip(spec.Labels)
	for _, label := range caller.Labels() {
		if len(spec.Labels) < maxInheritedLabels && !slices.ContainsFunc(spec.Labels, func(l *fsmpb.Label) bool { return l.GetKey() == label.Key }) {
			spec.Labels = append(spec.Labels, &fsmpb.Label{Key: label.Key, Value: label.Value})
		}
	}
	if trace := caller.Extras.Trace; trace != nil && len(spec.GetTraceparent()) == 0 {
		spec.Traceparent, spec.Tracestate = trace.Parent, trace.State
	}
}

// unifyChildConcurrencyLimits gives all child tasks in one of a workflow's groups the same
// concurrency limit. Each child in added gets the limit of its group's first child, which may be in
// existing. With different limits in one group, enqueueUnblockOfNextChild would skip children that
// wait to start.
func unifyChildConcurrencyLimits(existing, added []*Wait) {
	if !slices.ContainsFunc(added, func(w *Wait) bool { return w.Group != "" }) {
		return
	}
	limits := make(map[string]uint32)
	for _, w := range existing {
		limits[w.Group] = w.Limit
	}
	for i, w := range added {
		switch limit, known := limits[w.Group]; {
		case !known:
			limits[w.Group] = w.Limit
		case limit != w.Limit:
			changed := *w
			changed.Limit = limit
			added[i] = &changed
		}
	}
}

// findWaitingCaller returns the workflow caller and its Wait for the given child task. It returns
// nil for both if the workflow does not wait for that child.
func (m *Machine) findWaitingCaller(caller, child uint64) (*Task, *Wait) {
	if !m.searchIndex.HasFinished(caller) {
		if t, ok := m.tasks.Get(caller); ok {
			if w := t.Steps().FindCall(child); w != nil {
				return t, w
			}
		}
	}
	return nil, nil
}

// notifyCaller reports the outcome of a finished child task to the workflow that started it, if
// that workflow still waits for it. It does not report a cancellation that a retry of the workflow
// is about to undo by retrying the child.
func (m *Machine) notifyCaller(child *Task) {
	retryingCallerID, _ := m.childTasks.childrenToReconcile.Get(child.ID)
	switch caller, w := m.findWaitingCaller(child.Extras.Follows, child.ID); {
	case w == nil:
		m.releaseCallerOfStoppedChild(child)
	case m.atLevel(feature.Cascades) && (w.Resume || (child.State == Cancelled && (caller.Attempts == 0 || retryingCallerID != 0))):
		m.childTasks.enqueueChildReconciliation(child.ID, caller.ID)
	case w.Resume:
		m.childTasks.pendingActions = append(m.childTasks.pendingActions, childTaskAction{actionRetryChildren, caller.ID})
	default:
		m.deliverChildOutcome(caller, w, child)
	}
}

// deliverChildOutcome records the outcome of a child task in the history of the workflow that waits
// for it. It stores the workflow, and wakes it if needed.
func (m *Machine) deliverChildOutcome(caller *Task, w *Wait, child *Task) {
	t, s := m.copyTaskForExternalStep(caller)
	m.recordChildOutcomeAsStep(s, w, child)
	m.storeAndWakeIfNeeded(caller, t)
}

// recordChildOutcomeAsStep adds the result or error of a child task to the workflow history s, and
// ends the workflow's wait w for that child. child is nil if its record has been removed.
func (m *Machine) recordChildOutcomeAsStep(s *Steps, w *Wait, child *Task) {
	if !m.atLevel(feature.Workflows) {
		m.recordChildOutcomeBelowLevel4(s, w, child)
		return
	}
	step := Step{StepKey: w.StepKey, Task: w.Task}
	switch {
	case child == nil:
		step.Error = Cancelled.String() + ": its record was removed"
	case child.State != Succeeded:
		step.Error = m.childError(child)
		if len(step.Error) > minChildErrorBytes && s.Size()+len(step.Error) > maxCopiedResultBytes {
			step.Error, step.Omitted = Clip(step.Error, minChildErrorBytes), true
		}
	case child.Blobs().GetResult() != "" && m.atLevel(feature.OwnedResults) && !base.Mutated("S53"):
		step.Blob = child.Blobs().Result
		step.ContentType = child.ResultContentType
	case child.Blobs().GetResult() != "":
		step.Blob, step.Omitted = child.Blobs().Result, true
	case s.Size()+len(child.Result) <= maxCopiedResultBytes:
		step.Result, step.ContentType = child.Result, child.ResultContentType
	default:
		step.Omitted = true
	}
	m.recordExternalStep(s, step, w)
	m.enqueueUnblockOfNextChild(s, w)
}

// childError is the error that a caller gets for a child task that is Dead or Cancelled.
func (m *Machine) childError(child *Task) string {
	if child.State == Cancelled && mustRepeatForSaga(child) {
		return ErrorCutOff
	}
	if m.isHalfDone(child) {
		return ErrorHalfDone
	}
	return Clip(child.State.String()+": "+cmp.Or(child.Error, child.Reason), MaxError)
}

// ErrorCutOff is the error that a saga gets for a child task that was cancelled, and may have had its
// effect all the same.
const ErrorCutOff = "CANCELLED: its work was cut off"

// ErrorHalfDone is the error that a saga gets for a child workflow without a saga of its own that was
// cancelled after it had recorded work.
const ErrorHalfDone = "CANCELLED: its steps were not undone"

// ErrorTooLarge is the error that a workflow gets for a child task whose result was too large to be
// stored in the workflow's history.
const ErrorTooLarge = "its result is too large for the steps of one task"
