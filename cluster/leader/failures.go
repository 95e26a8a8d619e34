package leader

import (
	"cmp"
	"regexp"
	"strconv"
	"strings"

	"github.com/taskraft/taskraft/fsm"
)

// A single bug in a workflow causes several failures: of the step's try, of the enclosing steps, of
// the task, and of its parents. Charts and metrics use the functions in this file to count it only
// once.

// RecordedFailure returns the StepFailure that an event has added to a history, or nil.
func RecordedFailure(ev *fsm.Event) *fsm.Step {
	done := ev.Task.Steps().Done
	if ev.Kind != fsm.StepRecorded || len(done) == 0 {
		return nil
	}
	step := &done[len(done)-1]
	if step.Kind != fsm.StepFailure || step.Fence != ev.Fence || step.Name != ev.Name {
		return nil
	}
	return step
}

// failedTry returns the failure of a workflow step that an event has recorded, or nil if there is
// none. Unlike RecordedFailure, it also returns nil if the step failed only because a step nested
// in it had failed.
func failedTry(ev *fsm.Event) *fsm.Step {
	step, done := RecordedFailure(ev), ev.Task.Steps().Done
	if step == nil || findNamedFailure(done[:len(done)-1], step.Error) != nil {
		return nil
	}
	return step
}

// failedAttempt reports whether the attempt a, which has just ended, should be counted as a failure.
// It avoids counting one error twice: if a workflow step failed and that error made the task DEAD,
// the step's failure has already been counted, and the attempt is not. origin is the result of
// FailureOrigin for the attempt's error.
func failedAttempt(t *fsm.Task, a *fsm.EndedAttempt) (failed bool, origin *fsm.Step) {
	if a.Cause != fsm.CauseFailed && a.Cause != fsm.CauseTimedOut {
		return false, nil
	}
	origin = FailureOrigin(t, cmp.Or(t.Error, a.Error))
	counted := origin != nil && origin.Kind == fsm.StepFailure && t.State == fsm.Dead
	return !counted, origin
}

// FailureOrigin returns the failed try or failed child call in t's history that caused the error
// message, or nil. If steps are nested, it returns the innermost one.
func FailureOrigin(t *fsm.Task, message string) *fsm.Step {
	done := t.Steps().Done
	if len(done) == 0 {
		return nil
	}
	if step := findNamedFailure(done, message); step != nil {
		return step
	}
	if t.State != fsm.Dead || t.Reason != fsm.ReasonPermanent {
		return nil
	}
	// The message names no step, but may still come from one. In a saga, a step without a retry
	// policy records its permanent error. The workflow then runs its compensations, and fails with
	// that same error. So compare the message with the error of the last failed step.
	for i := len(done) - 1; i >= 0; i-- {
		if step := &done[i]; step.Kind == fsm.StepFailure {
			if summary := errorSummary(step.Error); summary != "" && strings.HasSuffix(errorSummary(message), summary) {
				return step
			}
			return nil
		}
	}
	return nil
}

// propagatedErrorPattern matches the prefix that all SDKs put on the error of a step that has
// failed for the last time, and on the error of a child task that is DEAD.
var propagatedErrorPattern = regexp.MustCompile(`\bstep (["'].*?["']) failed: |\btask (\d+) is DEAD\b`)

// findNamedFailure looks in an error message for the prefixes with which the SDKs name a failed
// step or child task. It returns the innermost of those failures that it finds in the history done,
// or nil. It ignores the message's stack trace, which also contains errors that were handled before
// the final one was raised.
func findNamedFailure(done []fsm.Step, message string) (innermost *fsm.Step) {
	if !strings.Contains(message, " failed: ") && !strings.Contains(message, " is DEAD") {
		return nil
	}
	for _, match := range propagatedErrorPattern.FindAllStringSubmatch(errorSummary(message), -1) {
		i := lastFailureIndex(done, match[1], match[2])
		if i < 0 {
			break
		}
		innermost, done = &done[i], done[:i]
		// Stop at a child task. The rest of the message refers to the child's steps, which are not
		// in this history.
		if innermost.Kind == fsm.StepCall {
			break
		}
	}
	return innermost
}

// lastFailureIndex returns the index in done of the last failure of the step with the quoted name,
// or of the failed call of the child task. It returns -1 if there is none.
func lastFailureIndex(done []fsm.Step, quotedName, child string) int {
	id, _ := strconv.ParseUint(child, 10, 64) // 0 if the message names a step
	name, err := strconv.Unquote(quotedName)
	if err != nil && quotedName != "" { // Python uses single quotes, and TypeScript does not escape the name
		name = quotedName[1 : len(quotedName)-1]
	}
	for i := len(done) - 1; i >= 0; i-- {
		switch step := &done[i]; {
		case id != 0 && step.Task == id && step.Error != "":
			return i
		case id == 0 && step.Kind == fsm.StepFailure && step.Name == name:
			return i
		}
	}
	return -1
}

// errorSummary returns an error message without its stack trace. For a Python exception group, it
// returns the summary of the first member.
func errorSummary(message string) string {
	summary, rest, _ := strings.Cut(strings.TrimSpace(message), "\n\n")
	if _, member, ok := strings.Cut("\n\n"+rest, "\n\nMember 1 of "); ok && strings.Contains(summary, "ExceptionGroup") {
		return errorSummary(member)
	}
	return summary
}
