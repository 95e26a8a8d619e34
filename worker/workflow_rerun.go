package worker

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Go offers no way to see whether a goroutine is busy outside steps. A goroutine that starts a step
// after its handler was dropped is either slow, or is reacting to ErrParked. To tell the two apart,
// the worker reruns the handler in the same attempt with waits that block longer. A slow goroutine
// then reaches its step before the drop, while a reaction still comes after it. If work may
// nevertheless have been cut off, the worker asks the masters for a second run, whose waits block
// for a minute.

const (
	secondRunWaitTime = time.Minute // the time that a second run allows for work outside steps
	maxRerunKeepTime  = 10 * time.Minute
	// secondRunInSlotWaitTime replaces secondRunWaitTime for a handler that cannot be kept. It is shorter
	// because no signal or result reaches a handler that stays in its slot.
	secondRunInSlotWaitTime = 5 * time.Second
	// A rerun adds rerunLagMultiplier times the observed lag of a late goroutine to its waits. Lags that
	// differ by at most lagTolerance count as equal.
	rerunLagMultiplier = 4
	lagTolerance       = 50 * time.Millisecond
)

// Tests shorten these.
var (
	minRerunWaitTime     = 500 * time.Millisecond // minimum time for which the waits of a rerun block
	delayBeforeSecondRun = 10 * time.Second       // delay between a drop and the second run
	rerunPlanLifetime    = maxRerunKeepTime       // how long a rerun's plan can keep the handler
	overdueWarningDelay  = secondRunWaitTime      // delay between ErrParked and the warning that the handler has not returned
)

// rerunPlan holds the parameters of a rerun, which are derived from the previous run. It is zero in
// the first run of an attempt.
type rerunPlan struct {
	keepTime, slotHoldTime time.Duration // how long waits block if the handler is kept, and if it stays in its slot
	// lag is the longest delay of a late goroutine in the earlier runs.
	lag                  time.Duration
	stepCount            int  // the most steps and waits that an earlier run has reached
	hadConcurrentFailure bool // an earlier run failed in one branch while another branch was waiting
	mayFailConcurrently  bool // this run may fail that way, and then needs an attempt
}

// handlerExit describes what the worker must do after a handler has returned.
type handlerExit struct {
	discarded        bool       // the handler was discarded, so there is no attempt to report
	suspend          bool       // suspend the task, regardless of the handler's return value
	maybeInterrupted bool       // the drop may have interrupted one of the handler's branches
	rerun            *rerunPlan // if set, rerun the handler instead of suspending the task
}

// classifyExit interprets the return of a handler with err. It also drops the handler, so that any
// goroutines that outlive it stop waiting.
func (h *history) classifyExit(ctx context.Context, err error) handlerExit {
	defer h.beginOperation(ctx).end()
	h.mu.Lock()
	defer h.mu.Unlock()
	suspend := h.returnedDueToSuspension(err)
	if h.dropped && !suspend && err == nil { // the handler may have ignored the errors of its goroutines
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
	if e.discarded && h.hasLateGoroutine && h.allowAll { // with an attempt, the late branch would have continued
		e.suspend = false
	}
	h.drop()
	h.onLateGoroutine = func() {}
	if h.overdueTimer != nil {
		h.overdueTimer.Stop()
	}
	return e
}

// mayHaveInterruptedGoroutine reports whether the drop may have interrupted a goroutine of a handler that has
// returned. The caller must hold h.mu.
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

// planRerun computes the plan for the next run from this run's observations. The caller must hold
// h.mu.
func (h *history) planRerun(ctx context.Context, failing bool) *rerunPlan {
	keep, hold := minRerunWaitTime, minRerunWaitTime
	if h.secondRun {
		keep, hold = secondRunWaitTime, secondRunInSlotWaitTime
	}
	if len(recorderFrom(ctx).w.cfg.Middleware) > 0 { // middleware may hold a lock that other tasks need
		keep = hold
	}
	if h.plan.keepTime == 0 && h.maxLag > lagTolerance { // maxLag excludes the time for which a kept first run was idle before its drop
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

// newRerunHistory waits until the steps that the handler has left running have finished, and
// returns the history for the rerun. It returns nil if ctx is done first.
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
