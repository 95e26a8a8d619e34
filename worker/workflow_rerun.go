package worker

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// To suspend a task, the worker makes the handler's waits return ErrParked (it drops the handler).
// That can interrupt another goroutine of the handler, because Go offers no way to see whether a
// goroutine is busy outside steps.
//
// A goroutine that starts a step after the drop is either slow, or is reacting to ErrParked. To
// tell the two apart, the worker runs the handler again in the same attempt, with waits that block
// longer (a rerun). A slow goroutine then reaches its step before the drop, while a reaction still
// comes after it.
//
// If work may nevertheless have been interrupted, the worker asks the masters for an extra replay
// in a new attempt (a second run), whose waits block for a minute.

const (
	// secondRunWaitTime is how long waits block in an extra replay that lets interrupted goroutines
	// finish their work outside steps.
	secondRunWaitTime = time.Minute
	maxRerunKeepTime  = 10 * time.Minute
	// secondRunInSlotWaitTime is used instead of secondRunWaitTime if the handler has to wait in
	// its slot, because it cannot stay alive while its task is suspended. It is shorter because no
	// signal or result reaches a handler that waits in its slot.
	secondRunInSlotWaitTime = 5 * time.Second
	// A goroutine's lag is how long after ErrParked it still reached a step. When the handler runs
	// again, its waits block longer by rerunLagMultiplier times that lag. Lags that differ by at
	// most lagTolerance count as equal.
	rerunLagMultiplier = 4
	lagTolerance       = 50 * time.Millisecond
)

// These durations are variables so that tests can shorten them.
var (
	// minRerunWaitTime is the least time for which waits block when a handler runs again in the
	// same attempt.
	minRerunWaitTime = 500 * time.Millisecond
	// delayBeforeSecondRun is how long the masters wait before they replay a suspended task whose
	// goroutines may have been interrupted.
	delayBeforeSecondRun = 10 * time.Second
	// rerunPlanLifetime is how long after a handler's start the longer waits of its rerunPlan still
	// apply.
	rerunPlanLifetime   = maxRerunKeepTime
	overdueWarningDelay = secondRunWaitTime // delay between ErrParked and the warning that the handler has not returned
)

// rerunPlan holds the parameters for running a handler again in the same attempt (a rerun), with
// waits that block longer so that slow goroutines can reach their steps. It is derived from the
// previous run, and is zero in the first run of an attempt.
type rerunPlan struct {
	// keepTime is how long waits block if the handler can stay alive while its task is suspended.
	// slotHoldTime is how long they block if the handler has to wait in its slot instead.
	keepTime, slotHoldTime time.Duration
	// lag is the longest time after ErrParked at which a goroutine of an earlier run still had work
	// to do.
	lag       time.Duration
	stepCount int // the most steps and waits that an earlier run has reached
	// hadConcurrentFailure is set if, in an earlier run of the handler, one goroutine failed while
	// another was waiting.
	hadConcurrentFailure bool
	// mayFailConcurrently is set if a goroutine of this run may fail while another is waiting. The
	// handler then needs an attempt in which to report the failure.
	mayFailConcurrently bool
}

// handlerExit describes what the worker must do after a handler has returned.
type handlerExit struct {
	// discarded is set if the worker gave up on the handler while its task was suspended. There is
	// then no attempt whose result could be reported.
	discarded        bool
	suspend          bool       // suspend the task, regardless of the handler's return value
	maybeInterrupted bool       // ErrParked may have interrupted the work of one of the handler's goroutines
	rerun            *rerunPlan // if set, rerun the handler instead of suspending the task
}

// classifyExit decides what the worker must do now that the handler has returned err. It also makes
// all of the handler's waits return ErrParked, so that any goroutines that outlive it stop waiting.
func (h *history) classifyExit(ctx context.Context, err error) handlerExit {
	defer h.beginOperation(ctx).end()
	h.mu.Lock()
	defer h.mu.Unlock()
	// A Workflow's branches have all ended, so ErrParked has interrupted nothing, unless a step has
	// goroutines with their own steps and waits.
	if s := h.scheduler; s != nil && !(isParked(s.err) && h.hasLateGoroutine) {
		h.endRun()
		return handlerExit{discarded: !h.kept.hasAttempt(), suspend: isParked(s.err) || isParked(err)}
	}
	suspend := h.returnedDueToSuspension(err)
	// The handler reports success although its waits have returned ErrParked. It may have ignored
	// the errors of its goroutines.
	if h.dropped && !suspend && err == nil {
		suspend = h.checkMayStart(ctx, "its result") != nil
	}
	failing := !suspend && (isRecordedFailure(err) || (h.stepErr != nil && errors.Is(err, h.stepErr)))
	e := handlerExit{discarded: !h.kept.hasAttempt(), suspend: suspend || (h.hasLateGoroutine && !h.allowAll)}
	if h.dropped && e.suspend {
		e.maybeInterrupted = !h.secondRun && h.mayHaveInterruptedGoroutine(handlerContext(ctx))
		if h.needsRerun() || (failing && !h.plan.hadConcurrentFailure) {
			e.rerun = h.planRerun(ctx, failing)
		}
	}
	// The goroutine that had work left was allowed to continue, and was stopped only because the
	// handler had no attempt. That is not a suspension.
	if e.discarded && h.hasLateGoroutine && h.allowAll {
		e.suspend = false
	}
	h.endRun()
	return e
}

// endRun ends the waits of the goroutines that outlive the handler. The caller must hold h.mu.
func (h *history) endRun() {
	h.drop()
	h.onLateGoroutine = func() {}
	if h.overdueTimer != nil {
		h.overdueTimer.Stop()
	}
}

// mayHaveInterruptedGoroutine reports whether a handler that has returned because of ErrParked may
// have left a goroutine with unfinished work. The caller must hold h.mu.
func (h *history) mayHaveInterruptedGoroutine(handlerCtx context.Context) bool {
	// An errgroup cancels its context when Wait returns. A derived context that is still live thus
	// suggests that the handler has not waited for its goroutines.
	unjoined := slices.ContainsFunc(h.parkedContexts, func(ctx context.Context) bool {
		return ctx.Err() == nil && ctx.Done() != nil && ctx.Done() != handlerCtx.Done()
	})
	return h.hasLateGoroutine || unjoined || contextWatchFrom(handlerCtx).usedByOtherGoroutine.Load() || h.wasCancelledByPark() || (h.concurrent && h.sawFailure)
}

// needsRerun reports whether the handler could make more progress if its waits blocked longer. The
// caller must hold h.mu.
func (h *history) needsRerun() bool {
	switch {
	case len(h.maskedStepErrors) > 0:
		return false
	case h.plan.keepTime == 0:
		return h.hasLateGoroutine || h.secondRun
	}
	return h.hasLateGoroutine && (h.stepCount > h.plan.stepCount || h.maxLag > 2*h.plan.lag+lagTolerance)
}

// planRerun decides how long waits must block when the handler runs again in this attempt, based on
// how late its goroutines were in this run. The caller must hold h.mu.
func (h *history) planRerun(ctx context.Context, failing bool) *rerunPlan {
	keep, hold := minRerunWaitTime, minRerunWaitTime
	if h.secondRun {
		keep, hold = secondRunWaitTime, secondRunInSlotWaitTime
	}
	if len(recorderFrom(ctx).w.cfg.Middleware) > 0 { // middleware may hold a lock that other tasks need
		keep = hold
	}
	// In the first run, a handler that stayed alive may have been idle for some time before its
	// waits returned ErrParked. The slow goroutine needed that time too, but maxLag does not
	// include it.
	if h.plan.keepTime == 0 && h.maxLag > lagTolerance {
		keep += h.idleBeforeDrop
		hold += h.idleBeforeDrop
	}
	return &rerunPlan{
		keepTime:             min(max(keep, h.plan.keepTime)+rerunLagMultiplier*h.maxLag, maxRerunKeepTime),
		slotHoldTime:         max(hold, h.plan.slotHoldTime) + rerunLagMultiplier*h.maxLag,
		lag:                  max(h.maxLag, h.plan.lag),
		stepCount:            max(h.stepCount, h.plan.stepCount),
		hadConcurrentFailure: failing || h.plan.hadConcurrentFailure,
		mayFailConcurrently:  failing || h.lateGoroutineSawFailure || h.plan.mayFailConcurrently,
	}
}

// newRerunHistory returns the history with which the handler runs again in the same attempt. It
// first waits for the steps that the previous run has left running. It returns nil if ctx is done
// before they finish.
func (h *history) newRerunHistory(ctx context.Context, plan rerunPlan) *history {
	h.mu.Lock()
	defer h.mu.Unlock()
	for h.busyCount > 0 && ctx.Err() == nil {
		h.sleepUnlocked(concurrentIdleDelay)
	}
	if ctx.Err() != nil {
		return nil
	}
	steps := slices.DeleteFunc(slices.Concat(h.steps, h.recorded), func(s *taskraftv1.Step) bool { return s == nil })
	next := &history{steps: steps, waits: h.waits, stepKeyRound: h.stepKeyRound, advisedKeepTime: h.advisedKeepTime, secondRun: h.secondRun, plan: plan}
	next.indexOnce.Do(next.buildIndex)
	next.callsDeferred = h.callsDeferred
	next.failedTryCount = h.failedTryCount
	next.published = maps.Clone(h.published)
	for id, w := range h.openWaits {
		if w == nil { // the wait was started in this attempt
			mapPut(&next.openWaits, id, nil)
			mapPut(&next.inputDigests, id.name, h.inputDigests[id.name])
			next.stepCount++
		}
	}
	return next
}
