package worker

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Go does not show whether a goroutine is busy outside steps. If one asks for a step after its handler was dropped, it is
// either slow, or reacts to the ErrParked. So the handler is rerun in the same attempt, and its waits block for longer:
// a slow goroutine now comes in time, and a reaction again follows the drop. If doubt remains, the masters are asked for a
// second run, whose waits block for a minute.

const (
	secondRunKeepTime = time.Minute // the time that a second run gives to work outside steps
	maxRerunKeepTime  = 10 * time.Minute
	// secondRunHoldTime replaces secondRunKeepTime for a handler that cannot be kept, because nothing reaches it in its slot.
	secondRunHoldTime = 5 * time.Second
	// A rerun waits for lagFactor times as long as a goroutine was late. Two lags that differ by lagTolerance are alike.
	lagFactor    = 4
	lagTolerance = 50 * time.Millisecond
)

// Tests shorten these.
var (
	minRerunWaitTime    = 500 * time.Millisecond // the least time for which the waits of a rerun block
	secondRunDelay      = 10 * time.Second       // from a drop to the second run
	rerunLifetime       = maxRerunKeepTime       // from the start of a rerun until its plan no longer keeps it
	overdueWarningDelay = secondRunKeepTime      // from an ErrParked to the warning that the handler has not returned
)

// rerunPlan is what a rerun has learnt from the run before it. It is zero in the first run of an attempt.
type rerunPlan struct {
	keep, hold time.Duration // how long its waits block: if it is kept, and otherwise in its slot
	lag        time.Duration
	stepCount  int  // of steps and waits
	failing    bool // it has failed in one branch while another one waited
	mayFail    bool // it may do so, which needs an attempt
}

// handlerExit is what follows the return of a handler.
type handlerExit struct {
	discarded   bool       // it has no attempt to report
	suspend     bool       // the task is suspended, whatever the handler has returned
	maybeCutOff bool       // the drop may have cut off one of its branches
	rerun       *rerunPlan // instead of the suspension
}

// classifyExit decides what the return of a handler means, and ends the waits of the goroutines that it leaves behind.
func (h *history) classifyExit(ctx context.Context, err error) handlerExit {
	defer h.beginOperation(ctx).end()
	h.mu.Lock()
	defer h.mu.Unlock()
	suspend := h.meansSuspension(err)
	if h.dropped && !suspend && err == nil { // it may have ignored the errors of its goroutines
		suspend = h.admit(ctx, "its result") != nil
	}
	failing := !suspend && (isRecordedFailure(err) || (h.stepErr != nil && errors.Is(err, h.stepErr)))
	e := handlerExit{discarded: !h.kept.hasAttempt(), suspend: suspend || (h.hasLateBranch && !h.allowAll)}
	if h.dropped && e.suspend {
		e.maybeCutOff = !h.secondRun && h.mayBeCutOff(handlerContext(ctx))
		if h.needsRerun() || (failing && !h.plan.failing) {
			e.rerun = h.planRerun(ctx, failing)
		}
	}
	if e.discarded && h.hasLateBranch && h.allowAll { // it would have continued
		e.suspend = false
	}
	h.drop()
	h.onLate = func() {}
	if h.overdueTimer != nil {
		h.overdueTimer.Stop()
	}
	return e
}

// mayBeCutOff is for a handler that has returned. Called with mu held.
func (h *history) mayBeCutOff(handlerCtx context.Context) bool {
	// The context of a group ends when the handler has waited for its goroutines.
	unjoined := slices.ContainsFunc(h.parkedContexts, func(ctx context.Context) bool {
		return ctx.Err() == nil && ctx.Done() != nil && ctx.Done() != handlerCtx.Done()
	})
	return h.hasLateBranch || unjoined || contextWatchFrom(handlerCtx).usedByOtherGoroutine.Load() || h.wasCancelledByPark() || (h.concurrent && h.sawFailure)
}

// needsRerun reports whether more time could bring the handler further. Called with mu held.
func (h *history) needsRerun() bool {
	switch {
	case len(h.hiddenErrors) > 0:
		return false
	case h.plan.keep == 0:
		return h.hasLateBranch || h.secondRun
	}
	return h.hasLateBranch && (h.stepCount > h.plan.stepCount || h.maxLag > 2*h.plan.lag+lagTolerance)
}

// planRerun is called with mu held.
func (h *history) planRerun(ctx context.Context, failing bool) *rerunPlan {
	keep, hold := minRerunWaitTime, minRerunWaitTime
	if h.secondRun {
		keep, hold = secondRunKeepTime, secondRunHoldTime
	}
	if len(recorderFrom(ctx).w.cfg.Middleware) > 0 { // it may hold a lock that other tasks need
		keep = hold
	}
	if h.plan.keep == 0 && h.maxLag > lagTolerance { // a kept first run has already given it some time
		keep += h.idleBeforeDrop
		hold += h.idleBeforeDrop
	}
	return &rerunPlan{
		keep:      min(max(keep, h.plan.keep)+lagFactor*h.maxLag, maxRerunKeepTime),
		hold:      max(hold, h.plan.hold) + lagFactor*h.maxLag,
		lag:       max(h.maxLag, h.plan.lag),
		stepCount: max(h.stepCount, h.plan.stepCount),
		failing:   failing || h.plan.failing,
		mayFail:   failing || h.hasLateFailure || h.plan.mayFail,
	}
}

// newRerunHistory returns the history for another run, once the steps that the handler has left behind have ended. It returns nil
// if the attempt ends first.
func (h *history) newRerunHistory(ctx context.Context, plan rerunPlan) *history {
	h.mu.Lock()
	defer h.mu.Unlock()
	for h.busyCount > 0 && ctx.Err() == nil {
		h.sleepUnlocked(branchIdleDelay)
	}
	if ctx.Err() != nil {
		return nil
	}
	steps := slices.DeleteFunc(slices.Concat(h.steps, h.recorded), func(s *taskraftv1.Step) bool { return s == nil })
	next := &history{steps: steps, waits: h.waits, round: h.round, keepAdvice: h.keepAdvice, secondRun: h.secondRun, plan: plan}
	next.indexOnce.Do(next.buildIndex)
	next.callsDeferred = h.callsDeferred
	next.failedTryCount = h.failedTryCount
	next.published = maps.Clone(h.published)
	for id, w := range h.openWaits {
		if w == nil { // this attempt has started it
			mapPut(&next.openWaits, id, nil)
			mapPut(&next.inputDigests, id.name, h.inputDigests[id.name])
			next.stepCount++
		}
	}
	return next
}
