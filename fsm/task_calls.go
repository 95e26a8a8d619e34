package fsm

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// A called task lives with its caller. It is cancelled when the caller finishes, and from level 4 on
// a retry of the caller resumes it with its steps (S25). Both happen in task_cascade.go.

const (
	// maxCopiedResultBytes is the size of a task's steps up to which they take the results of called tasks.
	maxCopiedResultBytes = 1 << 20
	// minChildErrorBytes is how many bytes of a called task's error its step has in any case.
	minChildErrorBytes = 32
	// maxInheritedLabels is up to how many labels a called task inherits those of its caller.
	maxInheritedLabels = 16
)

// submitCalls creates the child tasks of a caller's new waits. from has the request for each wait.
func (m *Machine) submitCalls(q *queueState, caller *Task, waits []*Wait, requests []*fsmpb.Park) {
	if !m.atLevel(feature.Cascades) {
		m.submitCallsLevel4(q, caller, waits, requests)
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
			follows: caller.ID, called: true, creator: m.callerToken(), fallbackQueue: q,
			depth: caller.Depth() + 1, cancelSignal: requests[i].GetCancelSignal(),
			fanOut: fanOut, held: m.childTasks.isFanOutFull(caller.ID, fanOut),
			nested: m.isNestedUnder(caller, queueName(spec.GetQueue()), spec.GetConcurrencyKey()),
		})
	}
	m.limitChildBlobs(caller, requests) // only now do the children own all their blobs
}

// childSpec returns the task of a call, after removing the keys and dependencies that a child task cannot have.
func childSpec(call *fsmpb.Park) *fsmpb.TaskSpec {
	spec := call.GetCall()
	clearTaskIdentity(spec)
	spec.After = nil
	spec.AfterItems = nil
	return spec
}

// inheritFromCaller gives a spec the priority, labels and trace of its caller, where it has none itself.
func inheritFromCaller(spec *fsmpb.TaskSpec, caller *Task) {
	if spec.Priority == nil && caller.Priority != 0 { // 0 leaves it to the queue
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

// unifyGroupLimits gives each of the added waits the limit of its group's first call, which may be among the
// open ones. With different limits in one group, releaseNextHeldCall would pass over held tasks.
func unifyGroupLimits(open, added []*Wait) {
	if !slices.ContainsFunc(added, func(w *Wait) bool { return w.Group != "" }) {
		return
	}
	limits := make(map[string]uint32)
	for _, w := range open {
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

// findOpenCall returns a caller and its call of a task, or nil for both if it does not wait for that task.
func (m *Machine) findOpenCall(caller, child uint64) (*Task, *Wait) {
	if !m.searchIndex.HasFinished(caller) {
		if t, ok := m.tasks.Get(caller); ok {
			if w := t.Steps().FindCall(child); w != nil {
				return t, w
			}
		}
	}
	return nil, nil
}

// notifyCaller tells its caller how a task has ended, if one waits for it. A caller that was retried does not learn
// of a cancellation that it is about to undo.
func (m *Machine) notifyCaller(child *Task) {
	resumer, _ := m.childTasks.visits.Get(child.ID)
	switch caller, w := m.findOpenCall(child.Extras.Follows, child.ID); {
	case w == nil:
	case m.atLevel(feature.Cascades) && (w.Resume || child.State == Cancelled && (caller.Attempts == 0 || resumer != 0)):
		m.childTasks.planVisit(child.ID, caller.ID)
	case w.Resume:
		m.childTasks.work = append(m.childTasks.work, callWork{actionResumeCalls, caller.ID})
	default:
		m.deliverChildOutcome(caller, w, child)
	}
}

// deliverChildOutcome is closeCall for a stored caller.
func (m *Machine) deliverChildOutcome(caller *Task, w *Wait, child *Task) {
	t, s := m.editForArrival(caller)
	m.closeCall(s, w, child)
	m.storeArrivals(caller, t)
}

// closeCall records the end of a called task, which is nil if its record is gone.
func (m *Machine) closeCall(s *Steps, w *Wait, child *Task) {
	if !m.atLevel(feature.Workflows) {
		m.closeCallLevel3(s, w, child)
		return
	}
	step := Step{StepKey: w.StepKey, Task: w.Task}
	switch {
	case child == nil:
		step.Error = Cancelled.String() + ": its record was removed"
	case child.State != Succeeded:
		step.Error = childError(child)
		if len(step.Error) > minChildErrorBytes && s.Size()+len(step.Error) > maxCopiedResultBytes {
			step.Error, step.Omitted = Clip(step.Error, minChildErrorBytes), true
		}
	case child.Blobs().GetResult() != "" && m.atLevel(feature.OwnedResults) && !base.Mutated("S53"):
		step.Blob, step.ContentType = child.Blobs().Result, child.ResultContentType
	case child.Blobs().GetResult() != "":
		step.Blob, step.Omitted = child.Blobs().Result, true
	case s.Size()+len(child.Result) <= maxCopiedResultBytes:
		step.Result, step.ContentType = child.Result, child.ResultContentType
	default:
		step.Omitted = true
	}
	m.recordArrival(s, step, w)
	m.releaseNextHeldCall(s, w)
}

// childError is the error that a caller gets for a child task that is Dead or Cancelled.
func childError(child *Task) string {
	return Clip(child.State.String()+": "+cmp.Or(child.Error, child.Reason), MaxError)
}

// ErrorTooLarge is the error of a call whose result is not in its step.
const ErrorTooLarge = "its result is too large for the steps of one task"
