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
	outsideSteps = time.Minute // the time that a second run gives to work outside steps
	maxPatience  = 10 * time.Minute
	// secondRunHold replaces outsideSteps for a handler that cannot be kept, because nothing reaches it in its slot.
	secondRunHold = 5 * time.Second
	// A rerun waits for lagFactor times as long as a goroutine was late. Two lags that differ by lagNoise are alike.
	lagFactor = 4
	lagNoise  = 50 * time.Millisecond
)

// Tests shorten these.
var (
	rerunPatience  = 500 * time.Millisecond // the least time for which the waits of a rerun block
	secondRunDelay = 10 * time.Second       // from a drop to the second run
	rerunLifetime  = maxPatience            // from the start of a rerun until its plan no longer keeps it
	overdueAfter   = outsideSteps           // from an ErrParked to the warning that the handler has not returned
)

// runPlan is what a rerun has learnt from the run before it. It is zero in the first run of an attempt.
type runPlan struct {
	keep, hold time.Duration // how long its waits block: if it is kept, and otherwise in its slot
	lag        time.Duration
	count      int  // of steps and waits
	failing    bool // it has failed in one branch while another one waited
	mayFail    bool // it may do so, which needs an attempt
}

// ending is what follows the return of a handler.
type ending struct {
	discarded bool     // it has no attempt to report
	suspend   bool     // the task is suspended, whatever the handler has returned
	doubt     bool     // the drop may have cut off one of its branches
	rerun     *runPlan // instead of the suspension
}

// conclude decides what the return of a handler means, and ends the waits of the goroutines that it leaves behind.
func (h *history) conclude(ctx context.Context, err error) ending {
	defer h.beginOperation(ctx).end()
	h.mu.Lock()
	defer h.mu.Unlock()
	suspend := h.meansSuspension(err)
	if h.dropped && !suspend && err == nil { // it may have ignored the errors of its goroutines
		suspend = h.admit(ctx, "its result") != nil
	}
	failing := !suspend && (isRecordedFailure(err) || (h.stepErr != nil && errors.Is(err, h.stepErr)))
	e := ending{discarded: !h.kept.hasAttempt(), suspend: suspend || (h.late && !h.allowAll)}
	if h.dropped && e.suspend {
		e.doubt = !h.secondRun && h.mayBeCutOff(lifeOf(ctx))
		if h.needsRerun() || (failing && !h.plan.failing) {
			e.rerun = h.planRerun(ctx, failing)
		}
	}
	if e.discarded && h.late && h.allowAll { // it would have continued
		e.suspend = false
	}
	h.drop()
	h.onLate = func() {}
	if h.overdue != nil {
		h.overdue.Stop()
	}
	return e
}

// mayBeCutOff is for a handler that has returned. Called with mu held.
func (h *history) mayBeCutOff(life context.Context) bool {
	// The context of a group ends when the handler has waited for its goroutines.
	unjoined := slices.ContainsFunc(h.contexts, func(ctx context.Context) bool {
		return ctx.Err() == nil && ctx.Done() != nil && ctx.Done() != life.Done()
	})
	return h.late || unjoined || watchOf(life).shared.Load() || h.parkingHasCancelled() || (h.concurrent && h.sawFailure)
}

// needsRerun reports whether more time could bring the handler further. Called with mu held.
func (h *history) needsRerun() bool {
	switch {
	case len(h.hidden) > 0:
		return false
	case h.plan.keep == 0:
		return h.late || h.secondRun
	}
	return h.late && (h.count > h.plan.count || h.lag > 2*h.plan.lag+lagNoise)
}

// planRerun is called with mu held.
func (h *history) planRerun(ctx context.Context, failing bool) *runPlan {
	keep, hold := rerunPatience, rerunPatience
	if h.secondRun {
		keep, hold = outsideSteps, secondRunHold
	}
	if len(recorderOf(ctx).w.cfg.Middleware) > 0 { // it may hold a lock that other tasks need
		keep = hold
	}
	if h.plan.keep == 0 && h.lag > lagNoise { // a kept first run has already given it some time
		keep += h.idleFor
		hold += h.idleFor
	}
	return &runPlan{
		keep:    min(max(keep, h.plan.keep)+lagFactor*h.lag, maxPatience),
		hold:    max(hold, h.plan.hold) + lagFactor*h.lag,
		lag:     max(h.lag, h.plan.lag),
		count:   max(h.count, h.plan.count),
		failing: failing || h.plan.failing,
		mayFail: failing || h.lateFailure || h.plan.mayFail,
	}
}

// forRerun returns the history for another run, once the steps that the handler has left behind have ended. It returns nil
// if the attempt ends first.
func (h *history) forRerun(ctx context.Context, plan runPlan) *history {
	h.mu.Lock()
	defer h.mu.Unlock()
	for h.busy > 0 && ctx.Err() == nil {
		h.pause(branchDelay)
	}
	if ctx.Err() != nil {
		return nil
	}
	steps := slices.DeleteFunc(slices.Concat(h.steps, h.recorded), func(s *taskraftv1.Step) bool { return s == nil })
	next := &history{steps: steps, waits: h.waits, round: h.round, advice: h.advice, secondRun: h.secondRun, plan: plan}
	next.indexed.Do(next.index)
	next.deferred = h.deferred
	next.failed = h.failed
	next.published = maps.Clone(h.published)
	for id, w := range h.open {
		if w == nil { // this attempt has started it
			put(&next.open, id, nil)
			put(&next.digests, id.name, h.digests[id.name])
			next.count++
		}
	}
	return next
}
