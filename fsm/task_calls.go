package fsm

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// A called task lives with its caller. It is cancelled when the caller finishes, and from level 4 on
// a retry of the caller resumes it with its steps (S25). A called task beyond the limit of its group
// is held: it is Waiting, without parents, until an earlier one of the group has ended.

const (
	// copiedBytes is the size of a task's steps up to which they take the results of called tasks.
	copiedBytes = 1 << 20
	// omittedError is how many bytes of a called task's error its step has in any case.
	omittedError = 32
	// maxLabels is up to how many labels a called task inherits those of its caller.
	maxLabels = 16
)

// callWork is what a change of one task means for another one. It is done after the command, in
// order, so that no transition begins inside another.
type callWork struct {
	what callAction
	task uint64
}

type callAction uint8

const (
	cancelCalled  callAction = iota // its caller no longer waits for it
	releaseCalled                   // there is room for it in its group
	resumeCalls                     // it is a caller whose called tasks are to go on
)

// called reports whether a workflow has called t, from level 4 on.
func (t *Task) called() bool { return t.Extras != nil && t.Extras.Called }

// submitCalls creates the tasks of the new waits of a caller.
func (m *Machine) submitCalls(q *queueState, caller *Task, waits []*Wait, from []*fsmpb.Park) {
	var held map[uint64]bool
	if slices.ContainsFunc(waits, func(w *Wait) bool { return w.Limit > 0 }) {
		held = caller.Steps().heldCalls()
	}
	for i, w := range waits {
		if w.Task == 0 {
			continue
		}
		spec, o := from[i].GetCall(), &origin{follows: caller.ID, maker: caller.Maker, fallback: q}
		clearTaskIdentity(spec)
		spec.After, spec.AfterItems = nil, nil
		if m.atLevel(feature.Workflows) {
			o.maker, o.called, o.held = m.maker(), true, held[w.Task]
			o.nested = spec.GetConcurrencyKey() != "" && spec.GetConcurrencyKey() == caller.concurrencyKey() && queueName(spec.GetQueue()) == caller.Queue
			if !from[i].GetNoInherit() {
				inherit(spec, caller)
			}
		}
		m.enter(w.Task, spec, o)
	}
}

// inherit gives a spec the priority, labels and trace of its caller, where it has none itself.
func inherit(spec *fsmpb.TaskSpec, caller *Task) {
	if spec.Priority == nil && caller.Priority != 0 { // 0 leaves it to the queue
		spec.Priority = new(caller.Priority)
	}
	spec.Labels = slices.Clip(spec.Labels)
	for _, label := range caller.labels() {
		if len(spec.Labels) < maxLabels && !slices.ContainsFunc(spec.Labels, func(l *fsmpb.Label) bool { return l.GetKey() == label.Key }) {
			spec.Labels = append(spec.Labels, &fsmpb.Label{Key: label.Key, Value: label.Value})
		}
	}
	if trace := caller.Extras.Trace; trace != nil && len(spec.GetTraceparent()) == 0 {
		spec.Traceparent, spec.Tracestate = trace.Parent, trace.State
	}
}

// shareLimits gives each of the added waits the limit of its group's first call, which may be among the
// open ones. With different limits in one group, releaseNext would pass over held tasks.
func shareLimits(open, added []*Wait) {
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

// heldCalls returns the called tasks that are beyond the limits of their groups.
func (s *Steps) heldCalls() map[uint64]bool {
	held, before := make(map[uint64]bool), make(map[string]uint32)
	for _, w := range s.Calls {
		if w.Limit > 0 && before[w.Group] >= w.Limit {
			held[w.Task] = true
		}
		before[w.Group]++
	}
	return held
}

// releaseNext releases the task that takes the place of a call that was just closed.
func (m *Machine) releaseNext(s *Steps, closed *Wait) {
	if closed.Limit == 0 {
		return
	}
	n := uint32(0)
	for _, w := range s.Calls {
		if w.Group != closed.Group {
			continue
		}
		if n++; n == closed.Limit {
			m.callWork = append(m.callWork, callWork{releaseCalled, w.Task})
			return
		}
	}
}

// callOf returns the open call of a task, nil if there is none.
func (s *Steps) callOf(id uint64) *Wait {
	if i, ok := slices.BinarySearchFunc(s.Calls, id, func(w *Wait, id uint64) int { return cmp.Compare(w.Task, id) }); ok {
		return s.Calls[i]
	}
	return nil
}

// answerCall tells its caller how a task has ended, if one waits for it.
func (m *Machine) answerCall(called *Task) {
	caller, ok := m.tasks.Get(called.Extras.Follows)
	if !ok || !caller.unfinished() {
		return
	}
	switch w := caller.Steps().callOf(called.ID); {
	case w == nil:
	case w.Resume:
		m.callWork = append(m.callWork, callWork{resumeCalls, caller.ID})
	default:
		t, s := m.editForArrival(caller)
		m.endCall(s, w, called)
		m.storeArrivals(caller, t)
	}
}

// endCall records the end of a called task, which is nil if its record is gone.
func (m *Machine) endCall(s *Steps, w *Wait, called *Task) {
	step := Step{StepKey: w.StepKey, Task: w.Task}
	switch {
	case called == nil:
		step.Error = Cancelled.String() + ": its record was removed"
	case called.State != Succeeded:
		step.Error = Clip(called.State.String()+": "+cmp.Or(called.Error, called.Reason), MaxError)
		if m.atLevel(feature.Workflows) && len(step.Error) > omittedError && s.bytes+len(step.Error) > copiedBytes {
			step.Error, step.Omitted = Clip(step.Error, omittedError), true
		}
	case s.bytes+len(called.Result) <= copiedBytes:
		step.Result, step.ContentType = called.Result, called.ResultContentType
	case m.atLevel(feature.Workflows):
		step.Omitted = true
	default:
		step.Error = ErrorTooLarge
	}
	m.arrive(s, step, w)
	m.releaseNext(s, w)
}

// ErrorTooLarge is the error of a call whose result is not in its step.
const ErrorTooLarge = "its result is too large for the steps of one task"

// abandon has the tasks of these calls cancelled.
func (m *Machine) abandon(calls []*Wait) {
	for _, w := range calls {
		m.callWork = append(m.callWork, callWork{cancelCalled, w.Task})
	}
}

// settleCalls does the work that the last changes have left for callers and called tasks.
func (m *Machine) settleCalls() {
	for i := 0; i < len(m.callWork); i++ { // it grows meanwhile
		work := m.callWork[i]
		t, ok := m.tasks.Get(work.task)
		switch {
		case !ok || t.State.Terminal() || t.cancelling():
		case work.what == cancelCalled:
			m.cancelTask(m.queueStates[t.Queue], t, ReasonCaller)
		case work.what == resumeCalls:
			m.resumeCalls(t)
		case t.waiting():
			m.parentsEnded(m.queueStates[t.Queue], t)
		}
	}
	m.callWork = nil
}

// resumeCalls brings the open calls of a retried task up to date: it gets the results of tasks that
// have succeeded meanwhile, and those that are Dead or Cancelled are retried.
func (m *Machine) resumeCalls(old *Task) {
	t, s := m.editForArrival(old)
	var again []uint64
	s.Calls = slices.Clone(s.Calls)
	var ended []*Wait
	for i, w := range s.Calls {
		called, _ := m.tasks.Get(w.Task)
		stopping := called != nil && called.cancelling()
		if stopping != w.Resume {
			changed := *w
			changed.Resume = stopping
			s.openHash += changed.hash() - w.hash()
			w, s.Calls[i] = &changed, &changed
		}
		switch {
		case called != nil && called.unfinished():
		case called == nil || called.State == Succeeded || m.retryOutcome(called) == Forgotten:
			ended = append(ended, w)
		default:
			again = append(again, w.Task)
		}
	}
	for _, w := range ended {
		called, _ := m.tasks.Get(w.Task)
		m.endCall(s, w, called)
	}
	held := s.heldCalls()
	m.storeArrivals(old, t)
	for _, id := range again {
		if called, ok := m.tasks.Get(id); ok && called.State.Terminal() {
			m.retryTask(m.queueStates[called.Queue], called, retrying{held: held[id]})
		}
	}
}
