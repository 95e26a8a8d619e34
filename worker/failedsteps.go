package worker

import (
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// keptStepErrors is how many errors of steps a handler's run remembers.
const keptStepErrors = 16

// errPanicked matches the error that stands for a handler's panic.
var errPanicked = errors.New("panic")

// stepTry is one call of a step's function.
type stepTry struct {
	name  string
	outer string // the step that it runs in, if any
	began time.Time
	err   error
}

// stepTries remembers what the history does not record of a handler's tries, for its reports.
type stepTries struct {
	failedTries []stepTry                // the latest is last
	timedOutTry stepTry                  // the oldest one that was running when the attempt timed out
	tryTook     map[string]time.Duration // by step, until its try is recorded
}

// callStep calls a step's function, and notes how that ends.
func (h *history) callStep(ctx context.Context, name string, do func(context.Context) error) (err error) {
	try := stepTry{name: name, began: time.Now(), err: errPanicked}
	try.outer, _ = ctx.Value(stepKey{}).(string)
	life := lifeOf(ctx)
	inTime := life.Err() == nil
	defer func() {
		timedOut := inTime && context.Cause(life) == ErrTimedOut
		h.mu.Lock()
		defer h.mu.Unlock()
		h.endTry(try, timedOut)
	}()
	try.err = do(context.WithValue(ctx, stepKey{}, name))
	return try.err
}

func (s *stepTries) endTry(try stepTry, timedOut bool) {
	put(&s.tryTook, try.name, time.Since(try.began))
	if timedOut && (s.timedOutTry.name == "" || try.began.Before(s.timedOutTry.began)) {
		s.timedOutTry = try
	}
	s.forgetFailure(try.name)
	if try.err == nil {
		return
	}
	for _, inner := range slices.Backward(s.failedTries) {
		if inner.outer == try.name && errors.Is(try.err, inner.err) { // the outer step only passes the error on
			try.name, try.began = inner.name, inner.began
			break
		}
	}
	s.failedTries = append(s.failedTries, try)
	s.failedTries = s.failedTries[max(len(s.failedTries)-keptStepErrors, 0):]
}

func (s *stepTries) forgetFailure(name string) {
	s.failedTries = slices.DeleteFunc(s.failedTries, func(try stepTry) bool { return try.name == name })
}

// describeTry completes a step that is about to be recorded. Called with mu held.
func (s *stepTries) describeTry(step *taskraftv1.StepDone) {
	if took, ran := s.tryTook[step.GetName()]; ran {
		step.Elapsed = durationpb.New(took)
		delete(s.tryTook, step.GetName())
		s.forgetFailure(step.GetName())
	}
}

// nameFailedStep adds to a failure the step in which the attempt has timed out, or else the one that has caused its error.
func (h *history) nameFailedStep(f *taskraftv1.Failure, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	culprit := h.timedOutTry
	for _, try := range slices.Backward(h.failedTries) {
		if culprit.name == "" && errors.Is(err, try.err) {
			culprit = try
		}
	}
	if culprit.name != "" {
		f.Step, f.StepElapsed = culprit.name, durationpb.New(time.Since(culprit.began))
	}
}
