package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// A saga also compensates if its block cannot end: because the task was cancelled, or because the
// workflow has gone on without it. The run then winds down. Its branches replay the history, and block
// where they would start anything but a compensation. When none can continue, one last branch
// compensates the sagas that are still open.

// cancellationID is the signal for which the task waits while a saga is open. The masters record it
// instead of finishing a task that is cancelled or passes its deadline, and run the task once more.
var cancellationID = stepID{kind: taskraftv1.StepKind_STEP_SIGNAL, name: "saga (cancelled)"}

var (
	errSagaCancelled = errors.New("the task was cancelled inside the saga")
	errLostRace      = fmt.Errorf("the saga has lost a race: %w", context.Canceled)
	// errOuterSagaFailed keeps a branch from adding a compensation for an inner saga that is undone anyway.
	errOuterSagaFailed = fmt.Errorf("the saga is undone by an outer saga: %w", context.Canceled)
	// errCompensated is the result of a cancelled task's run that has nothing left to compensate.
	errCompensated = fmt.Errorf("the sagas have compensated: %w", ErrCancelled)
)

// sagaState is the part of a history that tracks its sagas. It is guarded by workflowRun.mu.
type sagaState struct {
	cancellation *taskraftv1.Step // the signal cancellationID, or nil; it never changes during a run
	wasCutOff    bool             // an attempt before the cancellation may have run steps without recording them
	openSagas    []*Saga          // the sagas of branches that have neither succeeded nor compensated, oldest first
	reportsSagas bool             // the masters know the signal cancellationID
	// lastSagas holds the outermost sagas that have succeeded in the replay of a cancelled task.
	lastSagas []completedSaga
	// unreportedSaga is the last of lastSagas in a child task, if no other saga was open then or since.
	unreportedSaga *completedSaga
	// compensating is the number of sagas that are compensating. A history limit may have caused
	// their failure, so their steps may use the slack that the masters allow beyond the limits.
	compensating int
	// failedCompensations holds the permanent errors of this run's compensations.
	failedCompensations []error
	// rejectedSagas holds the errors of the sagas that have started inside steps, by the name of the step.
	rejectedSagas map[string]error
}

// completedSaga is a saga that has succeeded when the scheduler had this cursor.
type completedSaga struct {
	saga          *Saga
	compensations []*compensation
	cursor        int
}

// keepIfLastWork is called when a saga succeeds in branch b, which may be nil.
func (s *Saga) keepIfLastWork(b *branch, compensations []*compensation) {
	wf := s.workflow
	wf.mu.Lock()
	defer wf.mu.Unlock()
	if b == nil || s.outer != nil || !wf.isCancelled() {
		return
	}
	completed := completedSaga{s, compensations, b.scheduler.cursor}
	wf.lastSagas = append(wf.lastSagas, completed)
	if attemptFrom(s.ctx).isChild && len(wf.openSagas) == 1 {
		wf.unreportedSaga = &completed
	}
}

// reopenSaga makes a saga compensate that has succeeded. The caller must hold wf.mu.
func (wf *workflowRun) reopenSaga(completed completedSaga) {
	if !slices.Contains(wf.openSagas, completed.saga) {
		completed.saga.compensations = slices.Concat(completed.compensations, completed.saga.compensations)
		wf.openSagas = append(wf.openSagas, completed.saga)
	}
}

// reopenLastSagas is called when the handler of a cancelled task succeeds. The task's caller never gets that
// result, and so cannot undo it. The sagas that were the handler's last work therefore compensate. The caller
// must hold workflowRun.mu.
func (s *scheduler) reopenLastSagas() {
	wf := s.workflow
	for _, last := range wf.lastSagas {
		if last.cursor == s.cursor {
			wf.reopenSaga(last)
		}
	}
}

// isCancelled reports whether the task runs only to compensate. It needs no lock.
func (wf *workflowRun) isCancelled() bool { return wf.cancellation != nil }

// hasCompensated reports whether the run of a cancelled task has undone all its work.
func (wf *workflowRun) hasCompensated() bool {
	wf.mu.Lock()
	defer wf.mu.Unlock()
	return wf.scheduler != nil && wf.scheduler.err == errCompensated
}

func (wf *workflowRun) addOpenSaga(ctx context.Context, s *Saga) {
	reportsSagas := recorderFrom(ctx).hadFeatureLevel(feature.Compensations)
	wf.mu.Lock()
	defer wf.mu.Unlock()
	wf.openSagas = append(wf.openSagas, s)
	wf.unreportedSaga = nil
	wf.reportsSagas = reportsSagas
}

// removeOpenSaga notes that s has succeeded or has compensated. In the latter case, it has also run the
// compensations of the sagas inside it.
func (wf *workflowRun) removeOpenSaga(s *Saga) {
	wf.mu.Lock()
	defer wf.mu.Unlock()
	wf.openSagas = slices.DeleteFunc(wf.openSagas, func(other *Saga) bool {
		return other == s || (s.stopped && slices.Contains(slices.Collect(other.selfAndOuter), s))
	})
}

// queueSagaWait tells the masters of an open saga before the next step, or with the next suspension.
func (wf *workflowRun) queueSagaWait() {
	wf.mu.Lock()
	defer wf.mu.Unlock()
	if len(wf.openSagas) == 0 || !wf.reportsSagas || wf.isCancelled() {
		return
	}
	_, isOpen := wf.openWaits[cancellationID]
	isQueued := slices.ContainsFunc(wf.pendingStarts, func(p *taskraftv1.Park) bool { return parkID(p) == cancellationID })
	if !isOpen && !isQueued {
		wf.pendingStarts = append(wf.pendingStarts, cancellationID.toPark())
	}
}

// cancelSagaWaitIfClosed lets a suspension tell the masters that no saga is open any more. The caller
// must hold wf.mu.
func (wf *workflowRun) cancelSagaWaitIfClosed() {
	if wf.hasSpareSagaWait() {
		wf.pendingCancels = append(wf.pendingCancels, cancellationID.toPark())
	}
}

// hasSpareSagaWait reports whether the masters believe a saga to be open, although none is. A saga with a
// failed compensation stays open, so that a cancellation cannot hide that failure. The caller must hold wf.mu.
func (wf *workflowRun) hasSpareSagaWait() bool {
	_, isOpen := wf.openWaits[cancellationID]
	return isOpen && len(wf.openSagas)+len(wf.failedCompensations) == 0 && wf.scheduler != nil
}

// repeatedStepKey is the context key for the name of a step that runs again because it may have been cut off.
type repeatedStepKey struct{}

// mayStartWork reports whether the caller may start a step, a wait or a reply. The caller must hold wf.mu.
func (wf *workflowRun) mayStartWork(ctx context.Context) bool {
	if !wf.isScheduled() || !wf.scheduler.isWindingDown {
		return true
	}
	return ctx.Value(compensationKey{}) != nil || ctx.Value(repeatedStepKey{}) != nil || ctx.Value(stepNameKey{}) != nil
}

func (b *branch) mayStartWork(ctx context.Context) bool {
	wf := b.scheduler.workflow
	wf.mu.Lock()
	defer wf.mu.Unlock()
	return wf.mayStartWork(ctx)
}

// blockIfWindingDown is called before a branch starts something new. If it may not, the branch does not
// get the turn again until it is unwound. b may be nil.
func (b *branch) blockIfWindingDown(ctx context.Context) {
	if b != nil && !b.mayStartWork(ctx) {
		b.yield(noPosition, nil)
	}
}

// blockStep is called instead of starting a step in a run that winds down. It returns only if resumeLoser
// chooses the branch.
func (b *branch) blockStep(ctx context.Context, name string) error {
	wf := b.scheduler.workflow
	wf.mu.Lock()
	b.blockedStepCtx = ctx
	wf.mu.Unlock()
	b.yield(noPosition, nil)
	return fmt.Errorf("step %q was not run, because its branch has lost a race and its task was cancelled: %w", name, context.Canceled)
}

// resumeLoser is called when no branch of a cancelled task can continue. It ends the blocked step of one
// branch that has lost a race inside a saga, and reports whether there was one. The handler may be waiting
// for that branch before it adds the compensation of the winner.
func (s *scheduler) resumeLoser() bool {
	i := slices.IndexFunc(s.queue, func(b *branch) bool {
		ctx := b.blockedStepCtx
		return ctx != nil && sagaFrom(ctx) != nil && s.isCancelledByHandler(ctx) && context.Cause(ctx) == context.Canceled
	})
	if i < 0 || s.phase != phaseRunning {
		return false
	}
	// The sagas that end from now on were still open at the cancellation.
	_, cancellation := s.workflow.history.find(cancellationID)
	s.cursor = max(s.cursor, cancellation+1)
	s.queue[i].blockedStepCtx, s.queue[i].position = nil, anyPosition
	s.passTurn()
	return true
}

// isInUndoneSaga reports whether ctx belongs to a saga of a run that winds down. The branch then passes
// what has no effect to undo, such as a reply, because it may have yet to add a compensation. b may be nil.
func (b *branch) isInUndoneSaga(ctx context.Context) bool {
	return b != nil && sagaFrom(ctx) != nil && !b.mayStartWork(ctx)
}

// ignoreLossInSaga filters the error of a request from inside a step. The masters answer a cancelled
// task as if its attempt were lost, but a saga's step has to run to its end. An attempt that is really
// lost cancels the step's context.
func ignoreLossInSaga(ctx context.Context, err error) error {
	if sagaFrom(ctx) != nil && errors.Is(err, ErrLost) {
		return nil
	}
	return err
}

// mayHaveBeenCutOff reports whether a new step of a cancelled task belongs to a saga, and may have been
// running in an attempt that was cut off. The caller must hold workflowRun.mu.
func (s *scheduler) mayHaveBeenCutOff(ctx context.Context) bool {
	saga := sagaFrom(ctx)
	return s.workflow.wasCutOff && saga != nil && !saga.isStopped() && !s.hasPassedCancellation()
}

// hasPassedCancellation reports whether the handler has got a result that followed the cancellation of
// its task. A saga that ends only now was therefore still open then.
func (s *scheduler) hasPassedCancellation() bool {
	cancellation, position := s.workflow.history.find(cancellationID)
	return cancellation != nil && position < s.cursor
}

// hasUnreachedWorkBeforeCancellation reports whether an earlier run has got further than this one. The
// caller must hold wf.mu.
func (wf *workflowRun) hasUnreachedWorkBeforeCancellation(sealer Sealer) bool {
	_, end := wf.history.find(cancellationID)
	return wf.firstUnreached(wf.history.steps[:end], sealer) != nil
}

// stopIfCancelledBeyondReach is called when no branch of a cancelled task can continue. If changed code has
// ended the replay before the history does, the run may lack compensations.
func (s *scheduler) stopIfCancelledBeyondReach() {
	wf := s.workflow
	_, end := wf.history.find(cancellationID)
	if next := wf.firstUnreached(wf.history.steps[min(s.cursor, end):end], sealerFrom(s.outerCtx)); next != nil && s.phase == phaseRunning {
		wf.failForDisagreement(fmt.Errorf("the task was cancelled, but this replay does not get to %q, and may lack compensations: "+
			"%s and retry it, or undo its work by hand", next.GetName(), restoreRemedy))
		s.stopIfInterrupted()
	}
}

// hasLostRace reports whether err results from a cancellation of the saga's context that has no cause. A
// group gives a branch's error as the cause, and that error may still have the task retried.
func (s *Saga) hasLostRace(b *branch, err error) bool {
	return errors.Is(err, context.Canceled) && b.scheduler.isCancelledByHandler(s.ctx) && context.Cause(s.ctx) == context.Canceled
}

// markLostSagas marks the open sagas that the workflow has gone on without, now that the branch with the
// turn finishes the task. The caller must hold workflowRun.mu.
func (s *scheduler) markLostSagas() {
	wf := s.workflow
	for _, saga := range wf.openSagas {
		isInProgress := saga.branch != s.holder && slices.Contains(s.branches, saga.branch)
		if isInProgress || saga.isAbandoned {
			saga.isLost = true
			saga.stopped = true
			saga.stoppedInThisRun = true
		}
	}
	wf.wakeAll() // ends the waits and backoffs of those sagas
}

// windDownLostSagas ends the run of a handler that has succeeded, after its lost sagas have compensated.
// A saga of the handler's branch without a call of Finish counts as successful.
func (s *scheduler) windDownLostSagas() {
	wf := s.workflow
	if s.phase != phaseRunning {
		return
	}
	s.markLostSagas()
	wf.openSagas = slices.DeleteFunc(wf.openSagas, func(saga *Saga) bool { return !saga.isLost })
	if len(wf.openSagas) == 0 {
		s.stop(wf.withFailedCompensations(nil))
		return
	}
	s.isWindingDown = true
}

// compensateLostSagas is called before a restart, when b is the only branch. b may be nil.
func (b *branch) compensateLostSagas() {
	if b == nil {
		return
	}
	wf := b.scheduler.workflow
	wf.mu.Lock()
	wf.openSagas = slices.DeleteFunc(wf.openSagas, func(saga *Saga) bool { return !saga.isAbandoned })
	wf.mu.Unlock()
	err := b.compensateOpenSagas(errLostRace)
	if err == nil {
		wf.mu.Lock()
		err = wf.withFailedCompensations(nil)
		wf.mu.Unlock()
	}
	if err != nil {
		b.exit(err)
	}
}

// startClosingBranch is called when no branch of a run that winds down can continue. Unless the loser of a
// race has yet to return, it adds a branch that compensates the open sagas and ends the run. The other
// branches only get unwound.
func (s *scheduler) startClosingBranch() {
	wf := s.workflow
	s.stopIfRejectionIsOwed()
	if s.isClosing {
		s.stop(errDeadlock)
	}
	if wf.isCancelled() {
		s.stopIfCancelledBeyondReach()
		if s.resumeLoser() {
			return
		}
		s.reopenUnreportedSaga()
	}
	if s.phase == phaseRunning {
		s.isClosing = true
		s.queue, s.ready = nil, nil
		s.spawn(func() {
			cause, result := errLostRace, error(nil)
			if wf.isCancelled() {
				cause, result = errSagaCancelled, errCompensated
			}
			err := s.closingBranch().compensateOpenSagas(cause)
			wf.mu.Lock()
			defer wf.mu.Unlock()
			if len(wf.failedCompensations) > 0 && (err == nil || IsPermanent(err)) {
				err = wf.withFailedCompensations(cause)
			}
			s.stop(cmp.Or(err, result))
		})
	}
	s.dispatch()
}

// closingBranch returns the branch that startClosingBranch has added. The caller must not hold workflowRun.mu.
func (s *scheduler) closingBranch() *branch {
	s.workflow.mu.Lock()
	defer s.workflow.mu.Unlock()
	return s.holder
}

// compensateOpenSagas compensates the open sagas, the youngest first. An outer saga also runs the
// compensations of the sagas inside it.
func (b *branch) compensateOpenSagas(cause error) error {
	wf := b.scheduler.workflow
	wf.mu.Lock()
	outermost := slices.DeleteFunc(slices.Clone(wf.openSagas), func(saga *Saga) bool {
		return slices.ContainsFunc(slices.Collect(saga.outer.selfAndOuter), func(outer *Saga) bool { return slices.Contains(wf.openSagas, outer) })
	})
	wf.mu.Unlock()
	var failures []error
	for _, saga := range slices.Backward(outermost) {
		err := saga.compensate(b, cause)
		if err != nil && !IsPermanent(err) {
			return err
		}
		failures = append(failures, err)
	}
	if failed := errors.Join(failures...); failed != nil {
		return Permanent(failed)
	}
	return nil
}
