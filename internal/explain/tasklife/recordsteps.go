package tasklife

import (
	"fmt"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// addSteps adds what was recorded.
func (r *record) addSteps() {
	for _, s := range r.t.GetSteps() {
		e := &taskraftv1.Event{Type: "step_recorded", Detail: s.GetName(), Fence: s.GetFence()}
		switch s.GetKind() {
		case taskraftv1.StepKind_STEP_SIGNAL, taskraftv1.StepKind_STEP_REPEATED_SIGNAL:
			e.Type = "signalled"
		case taskraftv1.StepKind_STEP_RUN:
		default:
			e.Type = ""
		}
		if e.Type != "" && s.GetError() == "" && !r.steps[e.Type+e.Detail] {
			r.add(s.GetTime(), e)
		}
	}
}

// addWaits adds for what the task was parked, and when that ended.
func (r *record) addWaits() {
	for _, e := range r.missing {
		if e.GetType() != "parked" {
			continue
		}
		next := r.startAfter(e.GetFence())
		if w := r.t.GetParkedFor(); w != nil && next.IsZero() {
			e.Detail = waitText(w.GetKind(), w.GetName(), w.GetTask())
			continue
		}
		s := r.wakingStep(e.GetTime().AsTime(), next)
		if s == nil {
			continue
		}
		e.Detail = waitText(s.GetKind(), s.GetName(), s.GetTask())
		if !s.GetTime().AsTime().Equal(next) {
			r.add(s.GetTime(), &taskraftv1.Event{Type: "ready", State: taskraftv1.TaskState_READY})
		}
	}
}

// startAfter returns when the attempt after this one began, or zero.
func (r *record) startAfter(fence uint64) time.Time {
	for _, a := range r.t.GetEnded() {
		if a.GetFence() > fence {
			return timeOf(a.GetStartTime())
		}
	}
	return timeOf(r.t.GetAttempt().GetStartTime())
}

// wakingStep returns the last step that has ended a wait between two attempts, or nil. until is zero if there is no second
// attempt. Older histories do not say which steps have ended a wait, and it is then the first that has arrived.
func (r *record) wakingStep(from, until time.Time) (found *taskraftv1.Step) {
	for _, s := range r.t.GetSteps() {
		if s.GetFence() != 0 {
			continue
		}
		at := s.GetTime().AsTime()
		between := !at.Before(from) && (until.IsZero() || !at.After(until))
		if between && (found == nil || s.GetSince() != nil) {
			found = s
		}
	}
	return found
}

// waitText is Event.detail of a task that is parked.
func waitText(k taskraftv1.StepKind, name string, task uint64) string {
	switch k {
	case taskraftv1.StepKind_STEP_SLEEP:
		return "sleep " + name
	case taskraftv1.StepKind_STEP_BACKOFF:
		return "backoff " + name
	case taskraftv1.StepKind_STEP_CALL:
		return fmt.Sprintf("call %s, task %d", name, task)
	}
	return "signal " + name
}
