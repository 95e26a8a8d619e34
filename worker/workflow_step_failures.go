package worker

import (
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxFailedTries is how many failed tries of steps one run of a handler retains.
const maxFailedTries = 16

// errPanicked is wrapped by the error that represents a handler's panic.
var errPanicked = errors.New("panic")

// stepTry is one call of a step's function.
type stepTry struct {
	name      string
	outer     string // name of the enclosing step, if any
	startTime time.Time
	err       error
}

// stepTries is the part of a history that holds details of tries which the masters do not record.
// Reports use them to name the failed step and its duration. It is guarded by workflowRun.mu.
type stepTries struct {
	failedTries  []stepTry                // oldest first
	timedOutTry  stepTry                  // the oldest try that was running when the attempt timed out
	tryDurations map[string]time.Duration // by step name, until the try is recorded
	innerSteps   map[string]*innerSteps   // by the name of the outer step
}

// callStep calls a step's function, and records its duration and its error or panic.
func (wf *workflowRun) callStep(ctx context.Context, name string, fn func(context.Context) error) (err error) {
	try := stepTry{name: name, startTime: time.Now(), err: errPanicked}
	try.outer, _ = ctx.Value(stepNameKey{}).(string)
	handlerCtx := handlerContext(ctx)
	startedInTime := handlerCtx.Err() == nil
	defer func() {
		timedOut := startedInTime && context.Cause(handlerCtx) == ErrTimedOut
		wf.mu.Lock()
		defer wf.mu.Unlock()
		try.err = wf.endInnerSteps(name, wf.keepSuspension(ctx, name, try.err))
		wf.finishTry(try, timedOut)
		err = wf.checkRejectedSaga(try)
	}()
	wf.beginInnerSteps(name)
	try.err = fn(context.WithValue(ctx, stepNameKey{}, name))
	return try.err
}

func (s *stepTries) finishTry(try stepTry, timedOut bool) {
	mapPut(&s.tryDurations, try.name, time.Since(try.startTime))
	if timedOut && (s.timedOutTry.name == "" || try.startTime.Before(s.timedOutTry.startTime)) {
		s.timedOutTry = try
	}
	s.removeFailure(try.name)
	if try.err == nil {
		return
	}
	for _, inner := range slices.Backward(s.failedTries) {
		if inner.outer == try.name && errors.Is(try.err, inner.err) { // the outer step only propagates the inner step's error
			try.name, try.startTime = inner.name, inner.startTime
			break
		}
	}
	s.failedTries = append(s.failedTries, try)
	s.failedTries = s.failedTries[max(len(s.failedTries)-maxFailedTries, 0):]
}

func (s *stepTries) removeFailure(name string) {
	s.failedTries = slices.DeleteFunc(s.failedTries, func(try stepTry) bool { return try.name == name })
}

// setElapsed sets step.Elapsed to the duration of the latest call of the step's function. The step
// is about to be recorded, so setElapsed also removes that call from s. The caller must hold
// workflowRun.mu.
func (s *stepTries) setElapsed(step *taskraftv1.StepDone) {
	if took, ran := s.tryDurations[step.GetName()]; ran {
		step.Elapsed = durationpb.New(took)
		delete(s.tryDurations, step.GetName())
		s.removeFailure(step.GetName())
	}
}

// setFailedStep adds to f the step that was running when the attempt timed out or, if there is
// none, the step that caused err.
func (wf *workflowRun) setFailedStep(f *taskraftv1.Failure, err error) {
	wf.mu.Lock()
	defer wf.mu.Unlock()
	culprit := wf.timedOutTry
	for _, try := range slices.Backward(wf.failedTries) {
		if culprit.name == "" && errors.Is(err, try.err) {
			culprit = try
		}
	}
	if culprit.name != "" {
		f.Step = culprit.name
		f.StepElapsed = durationpb.New(time.Since(culprit.startTime))
	}
}
