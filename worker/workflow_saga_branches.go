package worker

import (
	"context"
	"errors"
	"slices"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Each compensation has one runner. A saga that has begun to compensate runs all its compensations,
// and the sagas around it wait for that. An inner saga that has not begun when an outer saga stops
// leaves its compensations to the outer saga.

// trackWork is called when the branch begins a step, or the compensations of an inner saga. The sagas of
// ctx do not compensate until the branch has called finish.
func (b *branch) trackWork(ctx context.Context) (finish func()) {
	inner := sagaFrom(ctx)
	if inner == nil {
		return func() {}
	}
	wf := b.scheduler.workflow
	wf.mu.Lock()
	defer wf.mu.Unlock()
	for s := range inner.selfAndOuter {
		s.unfinishedWork++
	}
	return func() {
		wf.mu.Lock()
		defer wf.mu.Unlock()
		for s := range inner.selfAndOuter {
			s.unfinishedWork--
		}
	}
}

// liveSagas returns the sagas of ctx whose contexts are not cancelled.
func liveSagas(ctx context.Context) (live []*Saga) {
	for s := range sagaFrom(ctx).selfAndOuter {
		if s.ctx != nil && s.ctx.Err() == nil {
			live = append(live, s)
		}
	}
	return live
}

// markOvertaken is called when the branch gets an outcome that a cancellation does not interrupt. live
// is the result of liveSagas from before the branch gave up the turn.
func (b *branch) markOvertaken(live []*Saga) {
	wf := b.scheduler.workflow
	for _, s := range live {
		if b.scheduler.isCancelledByHandler(s.ctx) {
			wf.mu.Lock()
			s.isOvertaken = true
			wf.mu.Unlock()
		}
	}
}

// overtakingCause returns the reason why a saga must compensate although its block has succeeded, or
// nil. The caller must hold workflowRun.mu.
func (s *Saga) overtakingCause() error {
	if !s.isOvertaken || len(s.compensations) == 0 {
		return nil
	}
	for outer := range s.outer.selfAndOuter {
		// An earlier run has let s complete, and the outer saga may have a compensation for it.
		if outer.recordedMarker != nil && s.recordedMarker == nil {
			return nil
		}
	}
	switch cause := context.Cause(s.ctx); {
	case cause == context.Canceled:
		return errLostRace
	case s.outer != nil && isFinal(cause):
		return cause
	}
	return nil
}

// isTakenOver reports whether an outer saga has stopped, and so runs the compensations of s.
func (s *Saga) isTakenOver() bool {
	s.workflow.mu.Lock()
	defer s.workflow.mu.Unlock()
	for outer := range s.outer.selfAndOuter {
		if outer.stoppedInThisRun {
			return true
		}
	}
	return false
}

// awaitBranches stops the saga, and lets other branches get the outcomes of its running steps, add
// their compensations, and finish the compensations of inner sagas.
func (s *Saga) awaitBranches(b *branch) {
	wf := s.workflow
	isSettled := func() bool {
		wf.mu.Lock()
		defer wf.mu.Unlock()
		return s.unfinishedWork == 0 || b.scheduler.isClosing // no other branch follows the closing one
	}
	if isSettled() {
		return
	}
	wf.mu.Lock()
	s.stopped = true
	s.stoppedInThisRun = true
	wf.wakeAll()
	wf.mu.Unlock()
	b.yield(noPosition, isSettled)
}

// detachFromOuter returns a context for the compensations of s. The end of an outer saga does not stop
// them, but they outlast a cancellation of the task, like that saga's other steps.
func (s *Saga) detachFromOuter(ctx context.Context) context.Context {
	if s.outer == nil {
		return ctx
	}
	return context.WithValue(ctx, sagaKey{}, &Saga{workflow: s.workflow})
}

// runCompensation runs u as a step of the branch, which may be nil.
//
// The permanent error of a compensation is not recorded, so that a manual retry runs the compensation
// again. Every replay then does so too, and a late success is recorded behind the handler's later work.
// That record must not move the cursor. The marker "NAME (runs again)" therefore holds the position at
// which the branch has got the error, and a replay keeps the turn there.
func (b *branch) runCompensation(ctx context.Context, u *compensation) error {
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
		return wf.recordPermanentError(ctx, u.name, u.runAsStep(ctx))
	}
	switch {
	case marker != nil:
		return b.replayStep(ctx, position, runAgain)
	case isLate:
		return b.keepTurn(ctx, runAgain)
	}
	err := u.runAsStep(ctx)
	// A manual retry removes the recorded failure of a step only if no marker follows it.
	if _, isRecorded := errors.AsType[*StepError](err); isRecorded || !IsPermanent(err) {
		return err
	}
	wf.mu.Lock()
	// If there is only one branch, a failure without a marker after it belongs to the compensation.
	hidesRecordedFailure := len(s.branches) == 1 && wf.failuresSinceSuccess > wf.failuresBeforeMarker
	needsMarker := !s.isClosing && !hidesRecordedFailure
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
// no outcome. It recognizes a failed compensation that has no marker. The caller must hold workflowRun.mu.
func (s *scheduler) hasGoneOnWithout(ctx context.Context, u *compensation) bool {
	wf := s.workflow
	end := min(wf.outcomePosition(u.name), len(wf.history.steps))
	return len(s.branches) == 1 && slices.ContainsFunc(wf.history.steps[min(s.cursor, end):end], func(step *taskraftv1.Step) bool {
		// Waits do not count, because the history does not show whether they were inside the compensation.
		return step.GetKind() == taskraftv1.StepKind_STEP_RUN && wf.isUnused(step.GetKind(), step.GetName()) && !isNestedStep(step, sealerFrom(ctx))
	})
}
