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
//
// A [Workflow] never gets ErrParked from its steps and waits. Only its middleware and the functions
// of its steps do.
var ErrParked = errors.New("the task is suspended, and its handler will run again later")

// parkError is the concrete error that wraps ErrParked.
type parkError struct {
	name string // name of the wait or step
	// dropped is the handler's history if all of its waits return ErrParked. It is nil if the error
	// stops only one goroutine.
	dropped      *history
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

// goroutineState records how one goroutine of a handler has encountered ErrParked, after the
// handler's waits have started to return that error.
type goroutineState uint8

const (
	// goroutineUnknown means that no step or wait has returned ErrParked to the goroutine. It may
	// have been busy outside steps, or have received ErrParked from another goroutine.
	goroutineUnknown goroutineState = iota
	// goroutineParked means that a step or a wait has returned ErrParked to the goroutine.
	goroutineParked
	// goroutineAllowed means that the goroutine has checked for ErrParked with errors.Is, and so
	// may start further steps and waits.
	goroutineAllowed
)

// dropState is the part of a history that tracks a dropped handler. A handler is dropped when it is
// blocked in waits and is not kept: its waits return ErrParked, so that it returns and the task can
// be suspended. dropState is guarded by history.mu.
type dropState struct {
	dropped           bool
	goroutineStates   map[goroutineID]goroutineState
	allowAll          bool              // goroutines in the state goroutineUnknown may start steps and waits too
	parkedContexts    []context.Context // contexts of the waits that have returned ErrParked
	firstRejectedStep string            // name of the first step that returned ErrParked instead of running
	overdueTimer      *time.Timer       // calls warnIfOverdue

	idleBeforeDrop time.Duration // how long the handler was idle before its waits returned ErrParked
	// quietSince is when the waits started to return ErrParked or, if later, when a step that was
	// running has finished.
	quietSince time.Time
	// hasLateGoroutine is set if a goroutine still had work to do after the handler's waits had
	// started to return ErrParked. Such a goroutine is called late.
	hasLateGoroutine bool
	// maxLag is the longest time after quietSince at which a goroutine was found to have work left.
	maxLag                  time.Duration
	lateGoroutineSawFailure bool // lateGoroutineSawFailure is set if a late goroutine has received a recorded failure.
	// onLateGoroutine is nil until the handler has returned. It is called if a goroutine that
	// outlives the handler turns out to have work left, unless hasLateGoroutine is already set.
	onLateGoroutine func()
}

// drop makes all current and future waits of the handler return ErrParked, so that the handler
// returns and its task can be suspended. The caller must hold h.mu.
func (h *history) drop() {
	if h.dropped {
		return
	}
	h.dropped = true
	h.quietSince = time.Now()
	if h.busyCount == 0 {
		h.idleBeforeDrop = time.Since(h.lastActive)
	}
	// If the handler has a real failure to handle besides ErrParked, let its goroutines start
	// further steps and waits.
	h.allowAll = len(h.maskedStepErrors) > 0 || (h.plan.hadConcurrentFailure && h.sawFailure)
	h.wakeAll()
	if h.idleTimer != nil {
		h.idleTimer.Stop()
	}
}

// allowGoroutine lets a goroutine start steps and waits although the handler's waits have started
// to return ErrParked. If caller is the goroutine in which the worker called the handler, this also
// applies to all goroutines in the state goroutineUnknown. The caller must hold h.mu.
func (h *history) allowGoroutine(caller goroutineID) {
	if h.dropped {
		mapPut(&h.goroutineStates, caller, goroutineAllowed)
		h.allowAll = h.allowAll || caller == rootGoroutine
	}
}

// parkGoroutine returns the ErrParked error for a step or a wait of the calling goroutine, and
// records that the goroutine has received it. The caller must hold h.mu.
func (h *history) parkGoroutine(ctx context.Context, caller goroutineID, name string) error {
	mapPut(&h.goroutineStates, caller, goroutineParked)
	h.parkedContexts = append(h.parkedContexts, ctx)
	if h.concurrent && h.overdueTimer == nil && h.onLateGoroutine == nil {
		h.overdueTimer = time.AfterFunc(overdueWarningDelay, func() { h.warnIfOverdue(ctx, name) })
	}
	return &parkError{name: name, dropped: h}
}

// checkMayStart returns nil if the calling goroutine may start a step or a wait. Once the handler's
// waits have started to return ErrParked, it returns that error too, unless the goroutine is
// allowed to continue. The caller must hold h.mu.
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

// checkMayRecord returns nil if the calling goroutine may record a value, an answer or a verdict.
// It follows the rules of checkMayStart, and also stops a handler that has contradicted its history.
func (h *history) checkMayRecord(ctx context.Context, name string) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.mismatchErr != nil {
		return &parkError{name: name}
	}
	return h.checkMayStart(ctx, name)
}

// checkMayRunStep returns nil if a step's function may be called, and ErrParked if the task is
// being suspended instead. It follows the rules of checkMayStart, but acquires h.mu itself.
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

// recordLateGoroutine records that a goroutine still had work to do after the handler's waits had
// started to return ErrParked, and how late it was. The caller must hold h.mu.
func (h *history) recordLateGoroutine() {
	if h.onLateGoroutine != nil && !h.hasLateGoroutine {
		h.onLateGoroutine()
	}
	h.hasLateGoroutine = true
	h.maxLag = max(h.maxLag, time.Since(h.quietSince))
}

// recordBackgroundWork is called when a goroutine of the handler is found to be busy outside steps.
// If the handler has already returned, it records that the goroutine had work left.
func (h *history) recordBackgroundWork() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.onLateGoroutine != nil {
		h.recordLateGoroutine()
	}
}

// warnIfOverdue writes a warning to the task's output if the handler has not returned long after a
// wait returned ErrParked. Such a handler still occupies its slot.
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

// wasCancelledByPark reports whether ErrParked has caused the cancellation of a context with which
// the handler was waiting. That happens when one goroutine of an errgroup returns ErrParked, and
// the group cancels the others. The caller must hold h.mu.
func (h *history) wasCancelledByPark() bool {
	return slices.ContainsFunc(h.parkedContexts, func(ctx context.Context) bool { return isParked(context.Cause(ctx)) })
}

// warnAboutRejectedStep writes a line to the task's output if a step returned ErrParked instead of
// running, because the task was already being suspended. It names only the first such step.
func (h *history) warnAboutRejectedStep(ctx context.Context) {
	h.mu.Lock()
	name := h.firstRejectedStep
	h.mu.Unlock()
	if name != "" {
		fmt.Fprintf(Output(ctx, Stderr), "step %q was not started, because the task is being suspended (ErrParked)\n", name)
	}
}
