package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// A compensation that has failed permanently is never settled. Every replay calls it again, a manual retry
// repeats the steps inside it, and its task ends DEAD until it has succeeded.

const (
	// failedCompensationTag starts the result of the failed try that records a compensation's permanent failure.
	// The names of the failed steps inside the compensation follow, each after a zero byte. A manual retry drops
	// the failures of the steps before the first empty name. All SDKs use the same format.
	failedCompensationTag = "compensation"
	maxListedSteps        = 256

	notUndoneAdvice = "that work is not undone: retry the task, or catch the error inside the compensation"
)

// compensationCall is one call of a compensation. It is guarded by workflowRun.mu.
type compensationCall struct {
	name string
	// failedSteps lists the steps inside the compensation that have returned their recorded failures.
	failedSteps []*StepError
	// handledCount is how many of failedSteps came before the last step that has succeeded.
	handledCount int
}

type compensationCallKey struct{}

// compensationCallFrom returns the compensation that ctx belongs to, or nil.
func compensationCallFrom(ctx context.Context) *compensationCall {
	call, _ := ctx.Value(compensationCallKey{}).(*compensationCall)
	return call
}

// endStep is called when the named step inside the compensation returns err.
func (c *compensationCall) endStep(wf *workflowRun, name string, err error) {
	wf.mu.Lock()
	defer wf.mu.Unlock()
	if err == nil {
		c.handledCount = len(c.failedSteps)
	} else if failed, ok := errors.AsType[*StepError](err); ok && failed.Step == name {
		c.failedSteps = append(c.failedSteps, failed)
	}
}

// sortFailedSteps divides the failed steps, given the compensation's error. A manual retry keeps the failures
// that a success has followed, because that may be a fallback, unless the compensation has returned their errors.
func (c *compensationCall) sortFailedSteps(wf *workflowRun, err error) (repeated, kept []string) {
	wf.mu.Lock()
	defer wf.mu.Unlock()
	for i, failed := range c.failedSteps {
		if i >= c.handledCount || errors.Is(err, failed) {
			repeated = append(repeated, failed.Step)
		} else {
			kept = append(kept, failed.Step)
		}
	}
	return repeated[:min(len(repeated), maxListedSteps)], kept[:min(len(kept), maxListedSteps)]
}

// runCompensation runs u as a step of the branch, which may be nil. If u fails permanently, it notes and
// records that failure, and returns a permanent error that names u.
func (wf *workflowRun) runCompensation(ctx context.Context, b *branch, u *compensation) error {
	call := &compensationCall{name: u.name}
	err := b.callInOrder(context.WithValue(ctx, compensationCallKey{}, call), u)
	if !IsPermanent(err) {
		return err
	}
	repeated, kept := call.sortFailedSteps(wf, err)
	fields := append([]string{failedCompensationTag}, repeated...)
	if len(kept) > 0 {
		fields = slices.Concat(fields, []string{""}, kept)
	}
	recordErr := b.keepTurn(ctx, func(ctx context.Context) error { return wf.recordFailedCompensation(ctx, u.name, fields, err) })
	if recordErr != nil && !IsPermanent(recordErr) { // a full history must not stop the other compensations
		return recordErr
	}
	failure := fmt.Errorf("compensation %q failed: %w", u.name, err)
	wf.mu.Lock()
	defer wf.mu.Unlock()
	wf.failedCompensations = append(wf.failedCompensations, failure)
	return failure
}

// recordFailedCompensation tells the masters which steps a manual retry has to run again for a compensation,
// unless an earlier attempt has done so.
func (wf *workflowRun) recordFailedCompensation(ctx context.Context, name string, fields []string, err error) error {
	if !recorderFrom(ctx).hadFeatureLevel(feature.Compensations) {
		return nil
	}
	wf.mu.Lock()
	entry := &taskraftv1.StepDone{
		Name: name, Error: cmp.Or(truncateUTF8(err.Error(), maxErrorBytes), "error"),
		Result:      []byte(strings.Join(fields, "\x00")),
		ContentType: nestedStepContentType, // so that a replay skips the entry
	}
	isNeeded := true
	for ; ; entry.Index++ {
		earlier, _ := wf.history.find(stepID{taskraftv1.StepKind_STEP_FAILURE, name, entry.Index})
		if earlier == nil {
			break
		}
		isNeeded = string(earlier.GetResult()) != string(entry.Result)
	}
	if isNeeded {
		wf.stepCount++
	}
	wf.mu.Unlock()
	if !isNeeded {
		return nil
	}
	_, err = wf.recordStep(ctx, entry)
	return err
}

// callInOrder calls u as a step of the branch, which may be nil.
//
// A compensation that has failed may succeed in a replay, and is then recorded behind the handler's later
// work. That record must not move the cursor. The marker "NAME (runs again)" therefore holds the position
// at which the branch has got the error, and a replay keeps the turn there.
func (b *branch) callInOrder(ctx context.Context, u *compensation) error {
	if b == nil {
		return u.runAsStep(ctx)
	}
	s, wf := b.scheduler, b.scheduler.workflow
	markerID := stepID{kind: taskraftv1.StepKind_STEP_RUN, name: markerName(u.name, "runs again")}
	wf.mu.Lock()
	marker, position := wf.history.find(markerID)
	isLate := marker == nil && s.hasGoneOnWithout(ctx, u)
	wf.mu.Unlock()
	runAgain := func(ctx context.Context) error {
		ctx, release := s.stepContext(ctx)
		defer release()
		return u.runAsStep(ctx)
	}
	switch {
	case marker != nil:
		return b.replayStep(ctx, position, runAgain)
	case isLate:
		return b.keepTurn(ctx, runAgain)
	}
	err := u.runAsStep(ctx)
	if !IsPermanent(err) {
		return err
	}
	_, isRecorded := errors.AsType[*StepError](err)
	wf.mu.Lock()
	// Below feature level 8, a manual retry drops the failure of a step only if no marker follows it. If there
	// is only one branch, a failure without a marker after it belongs to the compensation.
	isRecorded = isRecorded || (len(s.branches) == 1 && wf.failuresSinceSuccess > wf.failuresBeforeMarker)
	needsMarker := !s.isClosing && (wf.reportsSagas || !isRecorded)
	if needsMarker {
		wf.stepCount++
	}
	wf.mu.Unlock()
	if !needsMarker {
		return err
	}
	if markerErr := b.keepTurn(ctx, func(ctx context.Context) (err error) {
		position, err = wf.recordStep(ctx, &taskraftv1.StepDone{Name: markerID.name})
		return err
	}); markerErr != nil {
		return errors.Join(err, markerErr)
	}
	b.yield(position, nil)
	return err
}

// hasGoneOnWithout reports whether an earlier run of the only branch has recorded a later step while u had
// no outcome. It recognizes a failed compensation in an older history, without a marker. The caller must
// hold workflowRun.mu.
func (s *scheduler) hasGoneOnWithout(ctx context.Context, u *compensation) bool {
	wf := s.workflow
	end := min(wf.outcomePosition(u.name), len(wf.history.steps))
	return len(s.branches) == 1 && slices.ContainsFunc(wf.history.steps[min(s.cursor, end):end], func(step *taskraftv1.Step) bool {
		// Waits do not count, because the history does not show whether they were inside the compensation.
		return step.GetKind() == taskraftv1.StepKind_STEP_RUN && wf.isUnused(step.GetKind(), step.GetName()) && !isNestedStep(step, sealerFrom(ctx))
	})
}

// notUndoneError is the error of a run with failed compensations. Its first line names one of them, because
// lists and error groups show only that line.
type notUndoneError struct {
	failures []error
	cause    error // the handler's own error, or nil
}

func (e *notUndoneError) Error() string {
	var lines []string
	for _, failure := range e.failures {
		lines = append(lines, failure.Error())
	}
	if e.cause != nil {
		cause := "\n" + e.cause.Error()
		for _, line := range lines {
			cause = strings.Replace(cause, "\n"+line, "", 1)
		}
		if cause != "" {
			lines = append(lines, cause[1:])
		}
	}
	return strings.Join(append(lines, notUndoneAdvice), "\n")
}

func (e *notUndoneError) Unwrap() []error {
	if e.cause == nil {
		return e.failures
	}
	return append(slices.Clip(e.failures), e.cause)
}

// withFailedCompensations returns the error with which a run ends, given the handler's error, which may be
// nil. The caller must hold wf.mu.
func (wf *workflowRun) withFailedCompensations(err error) error {
	if _, isComplete := errors.AsType[*notUndoneError](err); isComplete || len(wf.failedCompensations) == 0 {
		return err
	}
	return Permanent(&notUndoneError{slices.Clone(wf.failedCompensations), err})
}
