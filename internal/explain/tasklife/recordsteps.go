package tasklife

import (
	"fmt"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// addSteps adds what was recorded.
func (syn *eventSynthesizer) addSteps() {
	for _, s := range syn.task.GetSteps() {
		e := &taskraftv1.Event{Type: "step_recorded", Detail: s.GetName(), Fence: s.GetFence()}
		switch s.GetKind() {
		case taskraftv1.StepKind_STEP_SIGNAL, taskraftv1.StepKind_STEP_REPEATED_SIGNAL:
			e.Type = "signalled"
		case taskraftv1.StepKind_STEP_RUN:
		default:
			e.Type = ""
		}
		if e.Type != "" && s.GetError() == "" && !syn.steps[e.Type+e.Detail] {
			syn.add(s.GetTime(), e)
		}
	}
}

// addWaits adds for what the task was parked, and when that ended.
func (syn *eventSynthesizer) addWaits() {
	for _, e := range syn.missing {
		if e.GetType() != "parked" {
			continue
		}
		next := syn.nextAttemptStart(e.GetFence())
		if w := syn.task.GetParkedFor(); w != nil && next.IsZero() {
			e.Detail = formatWaitDetail(w.GetKind(), w.GetName(), w.GetTask())
			continue
		}
		s := syn.wakingStep(e.GetTime().AsTime(), next)
		if s == nil {
			continue
		}
		e.Detail = formatWaitDetail(s.GetKind(), s.GetName(), s.GetTask())
		if !s.GetTime().AsTime().Equal(next) {
			syn.add(s.GetTime(), &taskraftv1.Event{Type: "ready", State: taskraftv1.TaskState_READY})
		}
	}
}

// nextAttemptStart returns when the attempt after this one began, or zero.
func (syn *eventSynthesizer) nextAttemptStart(fence uint64) time.Time {
	for _, a := range syn.task.GetEnded() {
		if a.GetFence() > fence {
			return toTime(a.GetStartTime())
		}
	}
	return toTime(syn.task.GetAttempt().GetStartTime())
}

// wakingStep returns the last step that has ended a wait between two attempts, or nil. until is zero if there is no second
// attempt. Older histories do not say which steps have ended a wait, and it is then the first that has arrived.
func (syn *eventSynthesizer) wakingStep(from, until time.Time) (found *taskraftv1.Step) {
	for _, s := range syn.task.GetSteps() {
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

// formatWaitDetail is Event.detail of a task that is parked.
func formatWaitDetail(k taskraftv1.StepKind, name string, task uint64) string {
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
