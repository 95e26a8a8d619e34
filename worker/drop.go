package worker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// ErrParked is returned by the waits of a handler whose task is being suspended. The handler should return it, and runs
// again when one of its waits has ended.
//
// It is no failure, so the handler's error handling has no durable effect: further steps and waits return ErrParked
// too, unless the handler has tested for it with errors.Is.
var ErrParked = errors.New("the task is suspended, and its handler will run again later")

// parkError is an ErrParked.
type parkError struct {
	name         string              // of a wait
	dropped      *history            // nil if only one branch ends
	restart      *taskraftv1.Restart // instead of waiting
	largePayload bool                // the restart's payload has to be a blob
}

func (e *parkError) Error() string { return ErrParked.Error() + ": " + e.name }
func (e *parkError) Unwrap() error { return ErrParked }

// Is notes that the handler knows what the error means. This package therefore uses isParked instead of errors.Is.
func (e *parkError) Is(target error) bool {
	if h := e.dropped; h != nil && target == ErrParked {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.allowBranch(currentGoroutine())
	}
	return false
}

// isParked reports whether err is an ErrParked, even one that was wrapped with %v.
func isParked(err error) bool {
	if _, ok := errors.AsType[*parkError](err); ok || err == nil {
		return ok
	}
	return !isRecordedFailure(err) && strings.Contains(err.Error(), ErrParked.Error()+": ")
}

// isRecordedFailure reports whether err has a failure that every replay gets too.
func isRecordedFailure(err error) bool {
	_, isCallError := errors.AsType[*CallError](err)
	_, isStepError := errors.AsType[*StepError](err)
	return isCallError || isStepError || errors.Is(err, ErrNotInTime)
}

// branchState is what a goroutine of a dropped handler knows.
type branchState uint8

const (
	branchUnknown branchState = iota // it may have been busy outside steps, or have learnt of an ErrParked from another
	branchParked                     // it has got an ErrParked
	branchAllowed                    // it has tested for that error
)

// dropState is the part of a history that concerns a dropped handler. It is guarded by history.mu.
type dropState struct {
	dropped           bool
	branches          map[goroutineID]branchState
	allowAll          bool              // unknown branches may continue
	parkedContexts    []context.Context // of the waits that have returned ErrParked
	firstRejectedStep string            // the first step that was not started
	overdueTimer      *time.Timer       // for warnIfOverdue

	idleBeforeDrop time.Duration // before the drop
	quietSince     time.Time     // the drop, or the end of a step that was running then
	hasLateBranch  bool          // an unknown branch had more to do
	maxLag         time.Duration // the longest time from quietSince until that showed
	hasLateFailure bool          // such a branch has got a recorded failure
	onLate         func()        // for a goroutine that outlives the handler
}

// drop makes all waits return ErrParked, from now on. Called with mu held.
func (h *history) drop() {
	if h.dropped {
		return
	}
	h.dropped = true
	h.quietSince = time.Now()
	if h.busyCount == 0 {
		h.idleBeforeDrop = time.Since(h.lastActive)
	}
	h.allowAll = len(h.hiddenErrors) > 0 || (h.plan.failing && h.sawFailure) // its error handling has a real error
	h.wakeAll()
	if h.idleTimer != nil {
		h.idleTimer.Stop()
	}
}

// allowBranch lets a goroutine of a dropped handler continue. The first goroutine speaks for all. Called with mu held.
func (h *history) allowBranch(caller goroutineID) {
	if h.dropped {
		mapPut(&h.branches, caller, branchAllowed)
		h.allowAll = h.allowAll || caller == rootGoroutine
	}
}

// parkBranch returns the error of a dropped handler's wait. Called with mu held.
func (h *history) parkBranch(ctx context.Context, caller goroutineID, name string) error {
	mapPut(&h.branches, caller, branchParked)
	h.parkedContexts = append(h.parkedContexts, ctx)
	if h.concurrent && h.overdueTimer == nil && h.onLate == nil {
		h.overdueTimer = time.AfterFunc(overdueWarningDelay, func() { h.warnIfOverdue(ctx, name) })
	}
	return &parkError{name: name, dropped: h}
}

// admit returns ErrParked if the handler is dropped, and the calling goroutine may not begin anything. Called with mu held.
func (h *history) admit(ctx context.Context, name string) error {
	if !h.dropped {
		return nil
	}
	caller := currentGoroutine()
	state := h.branches[caller]
	if state == branchParked {
		return h.parkBranch(ctx, caller, name)
	}
	op := operationFrom(ctx)
	inRunningStep := op != nil && op.running && !op.hasWaited
	if (state == branchAllowed || h.allowAll || inRunningStep) && h.kept.hasAttempt() && h.onLate == nil {
		return nil
	}
	h.recordLateBranch()
	return h.parkBranch(ctx, caller, name)
}

// admitStep is admit for the function of a step.
func (h *history) admitStep(ctx context.Context, name string) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	op := operationFrom(ctx)
	err := h.admit(op.outer.innerContext(ctx), name)
	op.running = err == nil
	if err != nil && h.firstRejectedStep == "" {
		h.firstRejectedStep = name
	}
	return err
}

// recordLateBranch is called with mu held.
func (h *history) recordLateBranch() {
	if h.onLate != nil && !h.hasLateBranch {
		h.onLate()
	}
	h.hasLateBranch = true
	h.maxLag = max(h.maxLag, time.Since(h.quietSince))
}

// recordBackgroundWork is for a goroutine that is busy outside steps. It is late if the handler has already returned.
func (h *history) recordBackgroundWork() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.onLate != nil {
		h.recordLateBranch()
	}
}

// warnIfOverdue explains a slot that a dropped handler does not free.
func (h *history) warnIfOverdue(ctx context.Context, wait string) {
	h.mu.Lock()
	overdue := h.busyCount == 0 && !h.allowAll && h.onLate == nil
	h.mu.Unlock()
	if overdue {
		fmt.Fprintf(Output(ctx, Stderr), "the wait %q returned ErrParked %v ago, but the task cannot be suspended until its handler returns: "+
			"every goroutine must end when another one returns an error, as with errgroup.WithContext\n", wait, overdueWarningDelay)
	}
}

// meansSuspension reports whether an error of the handler, which may be nil, only results from an ErrParked. Called with
// mu held.
func (h *history) meansSuspension(err error) bool {
	if h.branches[rootGoroutine] == branchParked && (!h.concurrent || err == nil) {
		return true
	}
	if errors.Is(err, context.Canceled) && !isRecordedFailure(err) && h.wasCancelledByPark() {
		return true
	}
	if permanent, ok := errors.AsType[permanentError](err); ok {
		return h.dropped && !h.allowAll && isParked(permanent) && !isRecordedFailure(permanent)
	}
	return isParked(err)
}

// wasCancelledByPark reports whether an errgroup has cancelled its other branches for an ErrParked. Called with mu held.
func (h *history) wasCancelledByPark() bool {
	return slices.ContainsFunc(h.parkedContexts, func(ctx context.Context) bool { return isParked(context.Cause(ctx)) })
}

// warnAboutRejectedStep names the first step that a suspension has not started.
func (h *history) warnAboutRejectedStep(ctx context.Context) {
	h.mu.Lock()
	name := h.firstRejectedStep
	h.mu.Unlock()
	if name != "" {
		fmt.Fprintf(Output(ctx, Stderr), "step %q was not started, because the task is being suspended (ErrParked)\n", name)
	}
}
