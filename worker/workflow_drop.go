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

// ErrParked is returned by the waits of a handler whose task is being suspended. The handler should
// return it. The handler runs again when one of its waits has finished.
//
// ErrParked is not a failure. So that the handler's ordinary error handling has no durable effects,
// all further steps and waits return ErrParked too, unless the handler has checked for it with
// errors.Is.
var ErrParked = errors.New("the task is suspended, and its handler will run again later")

// parkError is the concrete error that wraps ErrParked.
type parkError struct {
	name         string              // name of the wait or step
	dropped      *history            // the dropped handler's history; nil if only one branch is parked
	restart      *taskraftv1.Restart // if set, the task restarts instead of waiting
	largePayload bool                // the restart's payload has to be uploaded as a blob
}

func (e *parkError) Error() string { return ErrParked.Error() + ": " + e.name }
func (e *parkError) Unwrap() error { return ErrParked }

// Is has a side effect: a check for ErrParked shows that the calling goroutine understands the
// error, so the goroutine may start further steps and waits. This package therefore uses isParked
// instead of errors.Is. Is always returns false, and errors.Is finds ErrParked through Unwrap.
func (e *parkError) Is(target error) bool {
	if h := e.dropped; h != nil && target == ErrParked {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.allowGoroutine(currentGoroutine())
	}
	return false
}

// isParked reports whether err is a parkError, even if it was wrapped with %v and only its text
// remains.
func isParked(err error) bool {
	if _, ok := errors.AsType[*parkError](err); ok || err == nil {
		return ok
	}
	return !isRecordedFailure(err) && strings.Contains(err.Error(), ErrParked.Error()+": ")
}

// isRecordedFailure reports whether err wraps a failure that is recorded in the history, so that
// every replay gets it too.
func isRecordedFailure(err error) bool {
	_, isCallError := errors.AsType[*CallError](err)
	_, isStepError := errors.AsType[*StepError](err)
	return isCallError || isStepError || errors.Is(err, ErrNotInTime)
}

// goroutineState records how one goroutine of a dropped handler has encountered ErrParked.
type goroutineState uint8

const (
	// it may have been busy outside steps, or have received ErrParked from another goroutine
	goroutineUnknown goroutineState = iota
	goroutineParked                 // a step or wait has returned ErrParked to it
	goroutineAllowed                // it has checked for ErrParked with errors.Is, and may continue
)

// dropState is the part of a history that tracks a dropped handler. A handler is dropped when it is
// blocked in waits and is not kept: its waits return ErrParked, so that it returns and the task can
// be suspended. dropState is guarded by history.mu.
type dropState struct {
	dropped           bool
	goroutineStates   map[goroutineID]goroutineState
	allowAll          bool              // branches in the state goroutineUnknown may continue too
	parkedContexts    []context.Context // contexts of the waits that have returned ErrParked
	firstRejectedStep string            // the first step that checkMayRunStep did not start
	overdueTimer      *time.Timer       // calls warnIfOverdue

	idleBeforeDrop          time.Duration // how long the handler had been idle when it was dropped
	quietSince              time.Time     // time of the drop, or the end of a step that was running then
	hasLateGoroutine        bool          // an unknown branch still had work to do after the drop
	maxLag                  time.Duration // the longest delay from quietSince until a late branch appeared
	lateGoroutineSawFailure bool          // a late branch has received a recorded failure
	// onLateGoroutine is nil until the handler has returned. It is called if a goroutine that outlives the
	// handler becomes the first late branch.
	onLateGoroutine func()
}

// drop makes all current and future waits return ErrParked. The caller must hold h.mu.
func (h *history) drop() {
	if h.dropped {
		return
	}
	h.dropped = true
	h.quietSince = time.Now()
	if h.busyCount == 0 {
		h.idleBeforeDrop = time.Since(h.lastActive)
	}
	h.allowAll = len(h.maskedStepErrors) > 0 || (h.plan.hadConcurrentFailure && h.sawFailure) // the handler has a real error to handle
	h.wakeAll()
	if h.idleTimer != nil {
		h.idleTimer.Stop()
	}
}

// allowGoroutine lets a goroutine of a dropped handler continue. Allowing the root goroutine also
// allows all unknown branches. The caller must hold h.mu.
func (h *history) allowGoroutine(caller goroutineID) {
	if h.dropped {
		mapPut(&h.goroutineStates, caller, goroutineAllowed)
		h.allowAll = h.allowAll || caller == rootGoroutine
	}
}

// parkGoroutine marks the calling goroutine of a dropped handler as parked, and returns the error for
// its wait. The caller must hold h.mu.
func (h *history) parkGoroutine(ctx context.Context, caller goroutineID, name string) error {
	mapPut(&h.goroutineStates, caller, goroutineParked)
	h.parkedContexts = append(h.parkedContexts, ctx)
	if h.concurrent && h.overdueTimer == nil && h.onLateGoroutine == nil {
		h.overdueTimer = time.AfterFunc(overdueWarningDelay, func() { h.warnIfOverdue(ctx, name) })
	}
	return &parkError{name: name, dropped: h}
}

// checkMayStart decides whether the calling goroutine may start a step or a wait. It returns ErrParked if
// the handler is dropped and the goroutine is not allowed to continue. The caller must hold h.mu.
func (h *history) checkMayStart(ctx context.Context, name string) error {
	if !h.dropped {
		return nil
	}
	caller := currentGoroutine()
	state := h.goroutineStates[caller]
	if state == goroutineParked {
		return h.parkGoroutine(ctx, caller, name)
	}
	op := operationFrom(ctx)
	inRunningStep := op != nil && op.running && !op.hasWaited
	if (state == goroutineAllowed || h.allowAll || inRunningStep) && h.kept.hasAttempt() && h.onLateGoroutine == nil {
		return nil
	}
	h.recordLateGoroutine()
	return h.parkGoroutine(ctx, caller, name)
}

// checkMayRunStep is like admit, but decides whether a step's function may be called. It acquires h.mu.
func (h *history) checkMayRunStep(ctx context.Context, name string) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	op := operationFrom(ctx)
	err := h.checkMayStart(op.outer.innerContext(ctx), name)
	op.running = err == nil
	if err != nil && h.firstRejectedStep == "" {
		h.firstRejectedStep = name
	}
	return err
}

// recordLateGoroutine records that a goroutine still had work to do after the drop, and how late it
// was. The caller must hold h.mu.
func (h *history) recordLateGoroutine() {
	if h.onLateGoroutine != nil && !h.hasLateGoroutine {
		h.onLateGoroutine()
	}
	h.hasLateGoroutine = true
	h.maxLag = max(h.maxLag, time.Since(h.quietSince))
}

// recordBackgroundWork is called when a goroutine is found to be busy outside steps. The goroutine
// counts as a late branch if the handler has already returned.
func (h *history) recordBackgroundWork() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.onLateGoroutine != nil {
		h.recordLateGoroutine()
	}
}

// warnIfOverdue writes a warning to the task's output if a dropped handler has not returned, and so
// still occupies its slot.
func (h *history) warnIfOverdue(ctx context.Context, wait string) {
	h.mu.Lock()
	overdue := h.busyCount == 0 && !h.allowAll && h.onLateGoroutine == nil
	h.mu.Unlock()
	if overdue {
		fmt.Fprintf(Output(ctx, Stderr), "the wait %q returned ErrParked %v ago, but the task cannot be suspended until its handler returns: "+
			"every goroutine must end when another one returns an error, as with errgroup.WithContext\n", wait, overdueWarningDelay)
	}
}

// returnedDueToSuspension reports whether the handler's return value err, which may be nil, is only a
// consequence of ErrParked. The caller must hold h.mu.
func (h *history) returnedDueToSuspension(err error) bool {
	if h.goroutineStates[rootGoroutine] == goroutineParked && (!h.concurrent || err == nil) {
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

// wasCancelledByPark reports whether the context of a parked wait was cancelled with ErrParked as
// its cause, as happens when an errgroup cancels its other branches. The caller must hold h.mu.
func (h *history) wasCancelledByPark() bool {
	return slices.ContainsFunc(h.parkedContexts, func(ctx context.Context) bool { return isParked(context.Cause(ctx)) })
}

// warnAboutRejectedStep writes to the task's output the name of the first step that was not started
// because of the suspension.
func (h *history) warnAboutRejectedStep(ctx context.Context) {
	h.mu.Lock()
	name := h.firstRejectedStep
	h.mu.Unlock()
	if name != "" {
		fmt.Fprintf(Output(ctx, Stderr), "step %q was not started, because the task is being suspended (ErrParked)\n", name)
	}
}
