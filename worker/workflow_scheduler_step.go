package worker

import (
	"context"
	"errors"
	"fmt"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// step runs a step of a branch, and returns in the turn of the step's outcome. call replays or runs
// the step.
func (b *branch) step(ctx context.Context, name string, call func(context.Context) error) error {
	s, wf := b.scheduler, b.scheduler.workflow
	defer b.trackWork(ctx)()
	defer b.markOvertaken(liveSagas(ctx))
	wf.mu.Lock()
	position := wf.outcomePosition(name)
	wf.mu.Unlock()
	if position != noPosition {
		return b.replayStep(ctx, position, call)
	}
	if wf.owesRejection() { // see stopIfRejectionIsOwed
		b.yield(noPosition, func() bool { return !wf.owesRejection() })
	}
	wf.mu.Lock()
	closing := sagaFrom(ctx).closingPosition()
	running := s.stepping[name] != nil
	isRepeat := s.mayHaveBeenCutOff(ctx)
	wf.mu.Unlock()
	switch {
	case running:
		return errStepUsedTwice(name)
	case closing != noPosition:
		b.yield(closing, nil)
		return errSagaClosed(name)
	}
	if isRepeat {
		ctx = context.WithValue(ctx, repeatedStepKey{}, name)
	}
	if !b.mayStartWork(ctx) {
		return b.blockStep(ctx, name)
	}
	return b.runNewStep(ctx, name, call)
}

func errSagaClosed(step string) error {
	return fmt.Errorf("step %q was not run, because its saga has failed: %w", step, context.Canceled)
}

// outcomePosition returns the position of a step's result or final failure, as runTries finds them.
// The caller must hold wf.mu.
func (wf *workflowRun) outcomePosition(name string) int {
	for index := wf.nextTryIndex[name]; ; index++ {
		failure, position := wf.history.find(stepID{taskraftv1.StepKind_STEP_FAILURE, name, index})
		if failure == nil {
			break
		}
		if string(failure.GetResult()) == finalFailureResult {
			return position
		}
	}
	if done, position := wf.history.find(stepID{kind: taskraftv1.StepKind_STEP_RUN, name: name}); done != nil {
		return position
	}
	return noPosition
}

func (b *branch) replayStep(ctx context.Context, position int, call func(context.Context) error) error {
	wf := b.scheduler.workflow
	b.yield(position, nil)
	wf.mu.Lock()
	wf.markDelivered(position)
	if done := wf.history.steps[position]; done.GetKind() == taskraftv1.StepKind_STEP_RUN {
		wf.advanceSeen(done)
	}
	wf.mu.Unlock()
	return b.keepTurn(ctx, call)
}

// runNewStep calls a step's function while other branches have the turn.
func (b *branch) runNewStep(ctx context.Context, name string, call func(context.Context) error) error {
	s, wf := b.scheduler, b.scheduler.workflow
	err := b.runWithoutTurn(ctx, name, call)
	b.awaitTurn()
	wf.mu.Lock()
	defer wf.mu.Unlock()
	delete(s.stepping, name)
	wf.markDelivered(b.position)
	if err == nil {
		wf.lastRecordedName = name
	}
	return err
}

// runWithoutTurn gives up the turn, and runs a step. Afterwards the branch has a position in the
// queue, or the run is stopping.
func (b *branch) runWithoutTurn(ctx context.Context, name string, call func(context.Context) error) (err error) {
	s, wf := b.scheduler, b.scheduler.workflow
	ready := b.findReady()
	b.exitIfStopping()
	op := wf.beginOperation(ctx) // keeps the run from becoming idle
	wf.mu.Lock()
	mapPut(&s.stepping, name, b)
	b.release(noPosition, nil, ready)
	wf.mu.Unlock()

	returned := false
	defer func() {
		p := recover()
		switch {
		case p != nil:
			err = panicError(p)
		case !returned:
			err = errGoexit
		}
		err = b.settleStep(ctx, name, err)
		op.end()
		if p == nil && !returned { // the goroutine is exiting, and its deferred calls need the turn
			b.awaitTurn()
		}
	}()
	stepCtx, release := s.stepContext(op.innerContext(ctx))
	defer release()
	err = wf.recordPermanentError(stepCtx, name, call(stepCtx))
	returned = true
	return err
}

// settleStep decides how a branch continues after its new step has ended with err, and returns the
// error for the handler. It is called without the turn.
func (b *branch) settleStep(ctx context.Context, name string, err error) error {
	s, wf := b.scheduler, b.scheduler.workflow
	wf.mu.Lock()
	defer wf.mu.Unlock()
	_, resultLost := errors.AsType[*unrecordedOutcomeError](err)
	switch {
	case err == nil:
	case isParked(err) && sagaFrom(ctx).isStopped(): // the saga has ended the step's backoff
		b.position = anyPosition
		return errSagaClosed(name)
	case isParked(err) || resultLost:
		s.stopIfInterrupted()
		s.stop(err)
	case !IsPermanent(err):
		s.stopIfInterrupted()
		s.stop(s.explainUnreachedStep(ctx, err))
	case b.position == noPosition: // nothing was recorded, because of a limit or an invalid name
		b.position = anyPosition
	}
	return err
}

// recordPermanentError records the permanent error of a step without a policy, because the handler
// may react to it. It returns the error that a replay will get, or any other err unchanged.
func (wf *workflowRun) recordPermanentError(ctx context.Context, name string, err error) error {
	if _, resultLost := errors.AsType[*unrecordedOutcomeError](err); err == nil || resultLost {
		return err
	}
	wf.mu.Lock()
	text, unrecorded := wf.permanentErrors[name]
	index := wf.nextTryIndex[name]
	if unrecorded {
		delete(wf.permanentErrors, name)
	}
	wf.mu.Unlock()
	if !unrecorded {
		return err
	}
	if err := wf.recordFailure(ctx, name, index, text, true); err != nil {
		return err
	}
	return wf.failStep(name, index, text, len(wf.history.steps))
}

// assignPosition gives the branch of a new step the position at which its outcome is being recorded
// (rule 2). s may be nil.
func (s *scheduler) assignPosition(step *taskraftv1.StepDone, position int) {
	willBeRetried := step.GetError() != "" && string(step.GetResult()) != finalFailureResult
	if s == nil || willBeRetried {
		return
	}
	if b := s.stepping[step.GetName()]; b != nil {
		b.position = position
	}
}

// stepContext returns the context for a step's function. It keeps the deadline of ctx, but is
// cancelled only with the attempt: a replay could not repeat how far a cancelled step has come. In a
// saga, the step even outlasts the task's cancellation, so that its effect is recorded and can be undone.
// It needs no lock.
func (s *scheduler) stepContext(ctx context.Context) (context.Context, func()) {
	out, expire := withDeadlineOnly(ctx)
	out, cancel := context.WithCancelCause(out)
	operationFrom(ctx).cancelStep = cancel
	isInSaga := sagaFrom(ctx) != nil
	stop := context.AfterFunc(s.outerCtx, func() {
		if cause := context.Cause(s.outerCtx); !isInSaga || cause != ErrCancelled {
			cancel(cause)
		}
	})
	return out, func() {
		stop()
		cancel(nil)
		expire()
	}
}

// firstUnreached returns the first of steps that this run of the handler has not asked for, or nil. The
// caller must hold wf.mu.
func (wf *workflowRun) firstUnreached(steps []*taskraftv1.Step, sealer Sealer) *taskraftv1.Step {
	for _, s := range steps {
		if s.GetKind() != taskraftv1.StepKind_STEP_FAILURE && wf.isUnused(s.GetKind(), s.GetName()) && !isNestedStep(s, sealer) {
			return s
		}
	}
	return nil
}

// explainUnreachedStep adds a remedy to the retryable error of a step, if an earlier run has got past that
// step without a record of it. The caller must hold workflowRun.mu.
func (s *scheduler) explainUnreachedStep(ctx context.Context, err error) error {
	next := s.workflow.firstUnreached(s.workflow.history.steps, sealerFrom(ctx))
	if len(s.branches) > 1 || next.GetKind() != taskraftv1.StepKind_STEP_RUN {
		return err
	}
	return fmt.Errorf("%w (an earlier run has gone on to step %q without this step: to continue after its error, call it with StepWith)", err, next.GetName())
}
