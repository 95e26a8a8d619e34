package timeline

import (
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// detailUnknown is the Detail of a synthesized event whose time or state the record does not fully
// determine.
const detailUnknown = "unknown"

// fillInMissingEvents returns the events in f, merged in order with events that are synthesized from the
// task's record to replace those that are no longer retained.
func fillInMissingEvents(t *taskraftv1.Task, f Facts) []*taskraftv1.Event {
	syn := eventSynthesizer{task: t, hasStartEventByFence: make(map[uint64]bool), hasEndEventByFence: make(map[uint64]bool), steps: make(map[string]bool)}
	for _, e := range f.Events {
		syn.observe(e)
	}
	if !syn.hasSubmitEvent {
		syn.addSubmit()
	}
	syn.addAttempts()
	if !f.skipRecordSteps {
		syn.addSteps()
	}
	syn.addWaits()
	syn.addFinish()
	syn.addLeaderChanges(f)
	slices.SortStableFunc(syn.synthesized, func(a, b *taskraftv1.Event) int { return a.GetTime().AsTime().Compare(b.GetTime().AsTime()) })
	return mergeByTime(f.Events, syn.synthesized)
}

// addLeaderChanges adds the leader changes that happened during the task's life, after the term of
// its first event.
func (syn *eventSynthesizer) addLeaderChanges(f Facts) {
	var term uint64
	if len(f.Events) > 0 {
		term = f.Events[0].GetTerm()
	}
	end := syn.task.GetFinishTime()
	for _, e := range f.Leaders {
		at := e.GetTime().AsTime()
		if e.GetTerm() > term && at.After(syn.task.GetSubmitTime().AsTime()) && (end == nil || at.Before(end.AsTime())) {
			syn.synthesized = append(syn.synthesized, e)
		}
	}
}

// mergeByTime merges two chronological lists of events. It preserves the order within each list,
// because the events of one log entry have the same time.
func mergeByTime(retained, missing []*taskraftv1.Event) []*taskraftv1.Event {
	out := make([]*taskraftv1.Event, 0, len(retained)+len(missing))
	for _, e := range retained {
		for len(missing) > 0 && (missing[0].GetTime().AsTime().Before(e.GetTime().AsTime()) || missing[0].GetType() == "created") {
			out, missing = append(out, missing[0]), missing[1:]
		}
		out = append(out, e)
	}
	return append(out, missing...)
}

// eventSynthesizer reconstructs, from a task's record, the events that are missing from the event
// log.
type eventSynthesizer struct {
	task                                     *taskraftv1.Task
	synthesized                              []*taskraftv1.Event
	hasSubmitEvent, hasFinishEvent           bool
	hasRetryEvent                            bool // the event of the latest manual retry is retained
	hasStartEventByFence, hasEndEventByFence map[uint64]bool
	steps                                    map[string]bool
}

// observe records that an event is retained, so that it is not synthesized again.
func (syn *eventSynthesizer) observe(e *taskraftv1.Event) {
	switch e.GetType() {
	case "created":
		syn.hasSubmitEvent = true
	case "retried":
		syn.hasRetryEvent = syn.hasRetryEvent || e.GetGeneration() == syn.task.GetGeneration()
	case "assigned", "resumed":
		syn.hasStartEventByFence[e.GetFence()] = true
		delete(syn.hasEndEventByFence, e.GetFence())
	case "completed", "dead", "cancelled", "expired":
		syn.hasFinishEvent = syn.hasFinishEvent || e.GetGeneration() == syn.task.GetGeneration()
		syn.hasEndEventByFence[e.GetFence()] = true
	case "failed", "snoozed", "released", "timed_out", "requeued", "parked":
		syn.hasEndEventByFence[e.GetFence()] = true
	case "step_recorded", "signalled":
		syn.steps[e.GetType()+e.GetDetail()] = true
	}
}

func (syn *eventSynthesizer) add(at *timestamppb.Timestamp, e *taskraftv1.Event) {
	e.Time, e.Task = at, syn.task.GetId()
	if e.Generation == 0 {
		e.Generation = syn.task.GetGeneration()
	}
	syn.synthesized = append(syn.synthesized, e)
}

// addAttempts adds the missing start and end events of attempts. The task's record lists its last
// 16 attempts, including any from before a manual retry. Its attempt counter, however, restarts at
// each manual retry.
func (syn *eventSynthesizer) addAttempts() {
	t, attempts := syn.task, syn.task.GetEnded()
	number := int(t.GetAttempts()) - len(attempts) // number of the attempt before the first recorded one
	if a := t.GetAttempt(); a != nil {
		number--
		if !syn.hasStartEventByFence[a.GetFence()] {
			syn.add(a.GetStartTime(), &taskraftv1.Event{Type: "assigned", Fence: a.GetFence(), WorkerId: a.GetWorkerId(), Attempt: a.GetNumber()})
		}
	}
	for i, e := range attempts {
		number++
		if !syn.hasStartEventByFence[e.GetFence()] && e.GetStartTime() != nil {
			syn.add(e.GetStartTime(), &taskraftv1.Event{Type: "assigned", Fence: e.GetFence(), WorkerId: e.GetWorkerId(), Attempt: uint32(max(number, 0))})
		}
		// last is true for the final attempt before the latest manual retry.
		last := number == 0 && t.GetGeneration() > 1
		if syn.hasEndEventByFence[e.GetFence()] || (i == len(attempts)-1 && t.GetFinishTime() != nil && e.GetEndTime().AsTime().Equal(t.GetFinishTime().AsTime())) {
			continue
		}
		x := attemptEndEvent(e, last)
		if last {
			x.Generation = t.GetGeneration() - 1
		}
		syn.add(e.GetEndTime(), x)
		if last && !syn.hasRetryEvent {
			syn.addManualRetry(attempts[i+1:])
		}
	}
}

// addManualRetry adds the event of a manual retry. later lists the finished attempts that followed
// the retry. The task's record keeps the time of the retry only until the next attempt starts.
// After that, the event gets the start time of that attempt instead.
func (syn *eventSynthesizer) addManualRetry(later []*taskraftv1.EndedAttempt) {
	at := syn.task.GetEligibleTime()
	e := &taskraftv1.Event{Type: "retried", State: taskraftv1.TaskState_READY}
	switch {
	case len(later) > 0:
		at, e.Detail = later[0].GetStartTime(), detailUnknown
	case syn.task.GetAttempt() != nil:
		at, e.Detail = syn.task.GetAttempt().GetStartTime(), detailUnknown
	}
	syn.add(at, e)
}

// attemptEndEvent returns the event with which an attempt finished. last means that the attempt
// also finished the task.
func attemptEndEvent(a *taskraftv1.EndedAttempt, last bool) *taskraftv1.Event {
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

// addFinish adds the event with which the task finished, if it is missing.
func (syn *eventSynthesizer) addFinish() {
	t := syn.task
	if t.GetFinishTime() == nil || syn.hasFinishEvent {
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
		e.Fence = t.GetEnded()[n-1].GetFence()
		e.Cause = t.GetEnded()[n-1].GetCause()
		e.WorkerId = t.GetEnded()[n-1].GetWorkerId()
	}
	syn.add(t.GetFinishTime(), e)
}

// addSubmit adds the event of the submit. For a task that was not ready at once, it also adds the
// event of its becoming ready. That is possible only if the task's record still has that time,
// which a failure overwrites.
func (syn *eventSynthesizer) addSubmit() {
	t := syn.task
	e := &taskraftv1.Event{Type: "created", Generation: 1, State: taskraftv1.TaskState_READY}
	syn.add(t.GetSubmitTime(), e)
	eligible, submitted := t.GetEligibleTime(), t.GetSubmitTime().AsTime()
	scheduled := t.GetState() == taskraftv1.TaskState_SCHEDULED
	switch postponed := func(a *taskraftv1.EndedAttempt) bool { return a.GetCause() == "snoozed" || a.GetCause() == "timed_out" }; {
	case t.GetGeneration() > 1, t.GetFailures() > 0, int(t.GetAttempts()) > len(t.GetEnded())+1, slices.ContainsFunc(t.GetEnded(), postponed):
		e.Detail = detailUnknown
	case scheduled && t.GetAttempts() == 0:
		e.State = taskraftv1.TaskState_SCHEDULED
	case eligible.AsTime().After(submitted):
		e.State = taskraftv1.TaskState_SCHEDULED
		if t.GetFinishTime() == nil || eligible.AsTime().Before(t.GetFinishTime().AsTime()) {
			syn.add(eligible, &taskraftv1.Event{Type: "ready", Generation: 1, State: taskraftv1.TaskState_READY})
		}
	}
}
