package timeline

import (
	"fmt"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// addSteps adds the missing events of successful steps and of signals.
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

// addWaits completes the synthesized events in which the workflow was suspended. It fills in what
// the workflow was waiting for, and adds an event for the end of that wait.
func (syn *eventSynthesizer) addWaits() {
	for _, e := range syn.synthesized {
		if e.GetType() != "parked" {
			continue
		}
		next := syn.nextAttemptStart(e.GetFence())
		if w := syn.task.GetParkedFor(); w != nil && next.IsZero() {
			e.Detail = formatWaitDetail(w.GetKind(), w.GetName(), w.GetTask())
			continue
		}
		s := syn.findStepThatEndedWait(e.GetTime().AsTime(), next)
		if s == nil {
			continue
		}
		e.Detail = formatWaitDetail(s.GetKind(), s.GetName(), s.GetTask())
		if !s.GetTime().AsTime().Equal(next) {
			syn.add(s.GetTime(), &taskraftv1.Event{Type: "ready", State: taskraftv1.TaskState_READY})
		}
	}
}

// nextAttemptStart returns the start of the attempt that follows the one with this fencing token,
// or zero if there is none.
func (syn *eventSynthesizer) nextAttemptStart(fence uint64) time.Time {
	for _, a := range syn.task.GetEnded() {
		if a.GetFence() > fence {
			return toTime(a.GetStartTime())
		}
	}
	return toTime(syn.task.GetAttempt().GetStartTime())
}

// findStepThatEndedWait returns the last step that ended a wait of a suspended workflow, or nil.
// from is the end of the attempt that was suspended. until is the start of the next attempt, or
// zero if there is none. Older workflow histories do not mark the steps that ended a wait. For
// those, it returns the first step that arrived in the period.
func (syn *eventSynthesizer) findStepThatEndedWait(from, until time.Time) (found *taskraftv1.Step) {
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

// formatWaitDetail returns the Event.detail of a suspension.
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
