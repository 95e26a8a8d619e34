package tasklife

import (
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// unknown is the detail of an event that is added, where the record does not say all of it.
const unknown = "unknown"

// told returns the events in order, with those added that only the task's record still has.
func told(t *taskraftv1.Task, f Facts) []*taskraftv1.Event {
	r := record{t: t, started: make(map[uint64]bool), ended: make(map[uint64]bool), steps: make(map[string]bool)}
	for _, e := range f.Events {
		r.note(e)
	}
	if !r.created {
		r.beginning()
	}
	r.attempts()
	if !f.withoutSteps {
		r.addSteps()
	}
	r.addWaits()
	r.end()
	r.leaders(f)
	slices.SortStableFunc(r.missing, func(a, b *taskraftv1.Event) int { return a.GetTime().AsTime().Compare(b.GetTime().AsTime()) })
	return merge(f.Events, r.missing)
}

// leaders adds those that led later than the first one of the task's life.
func (r *record) leaders(f Facts) {
	var term uint64
	if len(f.Events) > 0 {
		term = f.Events[0].GetTerm()
	}
	end := r.t.GetFinishTime()
	for _, e := range f.Leaders {
		at := e.GetTime().AsTime()
		if e.GetTerm() > term && at.After(r.t.GetSubmitTime().AsTime()) && (end == nil || at.Before(end.AsTime())) {
			r.missing = append(r.missing, e)
		}
	}
}

// merge keeps the order of both: events of one entry have one time.
func merge(kept, missing []*taskraftv1.Event) []*taskraftv1.Event {
	out := make([]*taskraftv1.Event, 0, len(kept)+len(missing))
	for _, e := range kept {
		for len(missing) > 0 && (missing[0].GetTime().AsTime().Before(e.GetTime().AsTime()) || missing[0].GetType() == "created") {
			out, missing = append(out, missing[0]), missing[1:]
		}
		out = append(out, e)
	}
	return append(out, missing...)
}

// record finds what the events do not tell of a task's record.
type record struct {
	t              *taskraftv1.Task
	missing        []*taskraftv1.Event
	created, over  bool
	retried        bool // the present generation's beginning is told
	started, ended map[uint64]bool
	steps          map[string]bool
}

func (r *record) note(e *taskraftv1.Event) {
	switch e.GetType() {
	case "created":
		r.created = true
	case "retried":
		r.retried = r.retried || e.GetGeneration() == r.t.GetGeneration()
	case "assigned", "resumed":
		r.started[e.GetFence()] = true
		delete(r.ended, e.GetFence())
	case "completed", "dead", "cancelled", "expired":
		r.over = r.over || e.GetGeneration() == r.t.GetGeneration()
		r.ended[e.GetFence()] = true
	case "failed", "snoozed", "released", "timed_out", "requeued", "parked":
		r.ended[e.GetFence()] = true
	case "step_recorded", "signalled":
		r.steps[e.GetType()+e.GetDetail()] = true
	}
}

func (r *record) add(at *timestamppb.Timestamp, e *taskraftv1.Event) {
	e.Time, e.Task = at, r.t.GetId()
	if e.Generation == 0 {
		e.Generation = r.t.GetGeneration()
	}
	r.missing = append(r.missing, e)
}

// attempts adds those whose beginning or end is not told. The record keeps the last 16 of all
// generations, and counts those of the present one.
func (r *record) attempts() {
	t, all := r.t, r.t.GetEnded()
	number := int(t.GetAttempts()) - len(all) // of the one before the first
	if a := t.GetAttempt(); a != nil {
		number--
		if !r.started[a.GetFence()] {
			r.add(a.GetStartTime(), &taskraftv1.Event{Type: "assigned", Fence: a.GetFence(), WorkerId: a.GetWorkerId(), Attempt: a.GetNumber()})
		}
	}
	for i, e := range all {
		number++
		if !r.started[e.GetFence()] && e.GetStartTime() != nil {
			r.add(e.GetStartTime(), &taskraftv1.Event{Type: "assigned", Fence: e.GetFence(), WorkerId: e.GetWorkerId(), Attempt: uint32(max(number, 0))})
		}
		last := number == 0 && t.GetGeneration() > 1 // of the generation before
		if r.ended[e.GetFence()] || i == len(all)-1 && t.GetFinishTime() != nil && e.GetEndTime().AsTime().Equal(t.GetFinishTime().AsTime()) {
			continue
		}
		x := endOf(e, last)
		if last {
			x.Generation = t.GetGeneration() - 1
		}
		r.add(e.GetEndTime(), x)
		if last && !r.retried {
			r.again(all[i+1:])
		}
	}
}

// again adds that the task was retried manually. When that was is known only until it starts.
func (r *record) again(later []*taskraftv1.EndedAttempt) {
	at, e := r.t.GetEligibleTime(), &taskraftv1.Event{Type: "retried", State: taskraftv1.TaskState_READY}
	switch {
	case len(later) > 0:
		at, e.Detail = later[0].GetStartTime(), unknown
	case r.t.GetAttempt() != nil:
		at, e.Detail = r.t.GetAttempt().GetStartTime(), unknown
	}
	r.add(at, e)
}

// endOf is the event with which an attempt ended; last: the task ended with it.
func endOf(a *taskraftv1.EndedAttempt, last bool) *taskraftv1.Event {
	e := &taskraftv1.Event{Fence: a.GetFence(), WorkerId: a.GetWorkerId(), Cause: a.GetCause(), Error: a.GetError(), State: taskraftv1.TaskState_SCHEDULED}
	switch cause := a.GetCause(); {
	case last && cause == "cancelled":
		e.Type = cause
	case last:
		e.Type = "dead"
	case slices.Contains([]string{"failed", "snoozed", "timed_out", "parked"}, cause):
		e.Type = cause
	case slices.Contains([]string{"released", "cannot_run", "unwell"}, cause):
		e.Type, e.State = "released", taskraftv1.TaskState_READY
	default:
		e.Type, e.State = "requeued", taskraftv1.TaskState_READY
	}
	return e
}

// end adds the end of the task.
func (r *record) end() {
	t := r.t
	if t.GetFinishTime() == nil || r.over {
		return
	}
	e := &taskraftv1.Event{Type: "cancelled", State: t.GetState(), Reason: t.GetReason(), Error: t.GetError()}
	switch {
	case t.GetState() == taskraftv1.TaskState_SUCCEEDED:
		e.Type = "completed"
	case t.GetState() == taskraftv1.TaskState_DEAD:
		e.Type = "dead"
	case t.GetReason() == "expired":
		e.Type = "expired"
	}
	if n := len(t.GetEnded()); n > 0 && t.GetEnded()[n-1].GetEndTime().AsTime().Equal(t.GetFinishTime().AsTime()) {
		e.Fence, e.Cause, e.WorkerId = t.GetEnded()[n-1].GetFence(), t.GetEnded()[n-1].GetCause(), t.GetEnded()[n-1].GetWorkerId()
	}
	r.add(t.GetFinishTime(), e)
}

// beginning adds the submit. When the task became ready for the first time is known as long as no
// failure has given it a later time.
func (r *record) beginning() {
	t := r.t
	e := &taskraftv1.Event{Type: "created", Generation: 1, State: taskraftv1.TaskState_READY}
	r.add(t.GetSubmitTime(), e)
	eligible, submitted := t.GetEligibleTime(), t.GetSubmitTime().AsTime()
	waits := t.GetState() == taskraftv1.TaskState_SCHEDULED
	switch postponed := func(a *taskraftv1.EndedAttempt) bool { return a.GetCause() == "snoozed" || a.GetCause() == "timed_out" }; {
	case t.GetGeneration() > 1, t.GetFailures() > 0, int(t.GetAttempts()) > len(t.GetEnded())+1, slices.ContainsFunc(t.GetEnded(), postponed):
		e.Detail = unknown
	case waits && t.GetAttempts() == 0:
		e.State = taskraftv1.TaskState_SCHEDULED
	case eligible.AsTime().After(submitted):
		e.State = taskraftv1.TaskState_SCHEDULED
		if t.GetFinishTime() == nil || eligible.AsTime().Before(t.GetFinishTime().AsTime()) {
			r.add(eligible, &taskraftv1.Event{Type: "ready", Generation: 1, State: taskraftv1.TaskState_READY})
		}
	}
}
