package worker

import (
	"container/list"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	// timeoutToKeepTimeRatio limits how long a handler that runs under its own timeout is kept. The
	// timeout was meant for a single attempt, so the handler is kept only for the timeout divided
	// by this number.
	timeoutToKeepTimeRatio = 10
	// unwindTimeout is how long a handler that was dropped between two attempts has to return
	// before its context is cancelled.
	unwindTimeout = 10 * time.Second
)

// keptHandler is a handler that can outlive its attempts, either because its history is too long to
// replay after every wait, or because it is a rerun. The handler runs in its own goroutine. For
// each attempt, a slot's goroutine lends the attempt to the handler, waits in serve, and reports
// the suspension.
type keptHandler struct {
	w           *worker
	history     *history
	level       uint32                  // the cluster's feature level
	attempt     atomic.Pointer[attempt] // the latest attempt
	baseCtx     keptContext
	ctxWatch    contextWatch
	ctx         context.Context
	cancel      context.CancelCauseFunc
	startTime   time.Time
	idle        chan struct{} // signalled when the handler may be ready to be suspended
	finalReport chan report   // receives the report when the handler returns

	// Guarded by history.mu.
	suspended       bool
	resumeRequested bool      // the masters have been asked to wake the task
	discarded       bool      // the handler was dropped while it had no attempt
	keepDeadline    time.Time // see timeoutToKeepTimeRatio; zero means no limit
	expiryTimer     *time.Timer

	// Guarded by keptSet.mu.
	element        *list.Element
	bytes          int
	protectedUntil time.Time
}

// runAsKeptHandler starts the handler in its own goroutine, so that it can be kept, and returns the report
// of its first attempt.
func (w *worker) runAsKeptHandler(a *attempt, h *history) report {
	k := &keptHandler{w: w, history: h, startTime: time.Now(), idle: make(chan struct{}, 1), finalReport: make(chan report, 1)}
	k.level = recorderFrom(&a.ctx).recentLevel()
	k.attempt.Store(a)
	k.baseCtx = keptContext{base: a.ctx.base, handler: k, done: make(chan struct{})}
	k.ctx, k.cancel = context.WithCancelCause(&k.baseCtx)
	h.kept = k
	w.kept.running.Go(func() {
		var r report
		defer func() { // also runs after runtime.Goexit
			k.cancel(nil)
			k.finalReport <- r
		}()
		r = w.runHandler(withContextWatch(k.ctx), a)
	})
	return k.serve(a)
}

// serve waits until the handler returns or is suspended, and returns the report of its attempt.
func (k *keptHandler) serve(a *attempt) report {
	a.usedByKeptHandler = true
	for {
		select {
		case r := <-k.finalReport:
			return r
		case <-a.ctx.Done():
			close(k.baseCtx.done)
			return <-k.finalReport
		case <-k.idle:
			if k.trySuspend(a) {
				return k.w.updateHealth(a, k.buildSuspension(a))
			}
			k.holdSlot(a)
		}
	}
}

// keepDuration returns how long the handler should be kept, which is not positive if it should not
// be kept. The caller must hold history.mu.
func (k *keptHandler) keepDuration() time.Duration {
	keep := max(k.history.advisedKeepTime, k.history.plan.keepTime)
	if !k.keepDeadline.IsZero() {
		keep = min(keep, time.Until(k.keepDeadline))
	}
	if h := k.history; keep < 2*h.plan.lag && h.stepCount <= h.plan.stepCount { // too short for the slow goroutine, which gets its time in a slot instead
		return 0
	}
	return keep
}

// trySuspend marks an idle handler as suspended and adds it to the keptSet. It returns false if the
// handler is not idle or cannot be kept.
func (k *keptHandler) trySuspend(a *attempt) bool {
	h := k.history
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.busyCount > 0 || !h.isBlockedInSlot():
		return false
	case a.noKeep || k.level < feature.KeptHandlers || k.keepDuration() <= 0:
		return false
	case h.nestedWait || h.callsDeferred: // only a replay can continue the handler
		return false
	case h.plan.mayFailConcurrently || len(h.maskedStepErrors)+len(h.unrecordedFailures) > 0: // the handler may need the attempt to report a failure
		return false
	case h.mismatchErr != nil || slices.ContainsFunc(h.pendingStarts, h.callConflictsWithStep):
		return false
	case !k.w.kept.add(k, a.payloadSize()+h.size.bytes+h.size.blobBytes+h.childBytes, h.secondRun):
		return false
	}
	k.suspended, k.resumeRequested = true, false
	return true
}

// holdSlot lets an idle handler that cannot be kept stay in its slot for the hold time of its plan.
// It drops the handler if that time is over, and otherwise sends its pending waits and schedules
// another check.
func (k *keptHandler) holdSlot(a *attempt) {
	h := k.history
	h.mu.Lock()
	hold := h.plan.slotHoldTime
	if h.stepCount > h.plan.stepCount { // a slow goroutine has reached its next step in time
		hold -= (rerunLagMultiplier - 1) * h.plan.lag
	}
	if deadline, ok := a.ctx.Deadline(); ok {
		available := deadline.Sub(h.firstBlockTime)
		needed := min(h.plan.lag*3/2, available/10*9)
		hold = min(hold, max(available/2, needed))
	}
	remaining := hold - time.Since(h.firstBlockTime)
	// false if the handler has been active since the idle signal
	idle := h.busyCount == 0 && h.isBlockedInSlot() && !time.Now().Before(h.idleAt)
	if idle && remaining <= 0 {
		h.drop()
	}
	h.mu.Unlock()
	if !idle || remaining <= 0 {
		return
	}
	_ = h.flushWaits(&a.ctx) // after an error, the suspension sends the remaining waits
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.busyCount == 0 {
		h.scheduleIdle(max(remaining, time.Until(h.idleAt)))
	}
}

// buildSuspension returns the report that suspends the task after trySuspend has succeeded, and
// starts the timer that discards the handler.
func (k *keptHandler) buildSuspension(a *attempt) report {
	defer k.w.kept.evict()
	h := k.history
	s, err := h.takePendingWaits(&a.ctx)
	if err != nil {
		k.discardUnlessResumed(a)
		return buildReport(a, Result{}, err, k.w.cfg.MaxResult)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, p := range s.GetStart() {
		mapPut(&h.openWaits, parkID(p), nil)
	}
	keep := max(k.keepDuration(), minDelay)
	if k.level >= feature.HandlerReports {
		s.Handler = &taskraftv1.SuspendedHandler{Kept: true, ReplayAfter: durationpb.New(keep + delayBeforeSecondRun)}
	} else { // the masters wake the task after keep, and the handler is dropped in that attempt
		s.Keep = durationpb.New(keep)
		if k.keepDeadline.IsZero() {
			keep += unwindTimeout
		} else {
			keep += min(unwindTimeout, k.keepDeadline.Sub(k.startTime))
		}
	}
	if !k.discarded {
		k.expiryTimer = time.AfterFunc(keep, func() { k.discardUnlessResumed(a) })
	}
	return report{fail: &taskraftv1.Failure{Task: a.task.ID, Fence: a.task.Fence, Suspend: s}}
}

// resume continues a suspended handler in its next attempt a. update holds only the steps that are
// new since the previous attempt. resume returns false if the handler cannot continue and has to be
// replayed.
func (k *keptHandler) resume(a *attempt, update *history) bool {
	h := k.history
	h.mu.Lock()
	defer h.mu.Unlock()
	if update.resumedFence != k.attempt.Load().task.Fence || k.ctx.Err() != nil || !h.mergeNextAttempt(update) {
		return false
	}
	if time.Since(k.startTime) >= rerunPlanLifetime { // otherwise a loop of short waits would be kept forever, and the code before it would never be replayed
		h.plan = rerunPlan{hadConcurrentFailure: h.plan.hadConcurrentFailure, mayFailConcurrently: h.plan.mayFailConcurrently}
	}
	k.expiryTimer.Stop()
	k.attempt.Store(a)
	k.suspended = false
	h.wakeAll()
	return true
}

// discardUnlessResumed discards the handler if it is still suspended in attempt a.
func (k *keptHandler) discardUnlessResumed(a *attempt) {
	if k.w.kept.remove(k, a) {
		k.discard()
	}
}

// discard drops a handler that has been removed from the keptSet. It reports the handler as cut off
// to the masters, and reportExit may correct that once the handler has returned.
func (k *keptHandler) discard() {
	h := k.history
	h.mu.Lock()
	defer h.mu.Unlock()
	if k.expiryTimer != nil {
		k.expiryTimer.Stop()
	}
	k.discarded, k.suspended = true, false
	if k.w.kept.isClosed() && time.Now().Before(k.protectedUntil) { // this second run was too short to count
		h.secondRun = false
	}
	k.report(&taskraftv1.HandlerReport{CutOff: true, Settled: h.secondRun})
	h.drop()
	limit := time.AfterFunc(unwindTimeout, func() { k.cancel(nil) })
	context.AfterFunc(k.ctx, func() { limit.Stop() })
}

// reportExit tells the masters whether a discarded handler, which has now returned, needs a second
// run.
func (k *keptHandler) reportExit(e handlerExit) {
	hasSlowGoroutine := e.rerun != nil && e.rerun.lag > lagTolerance
	switch {
	case k.ctx.Err() != nil:
	case hasSlowGoroutine || (!e.suspend && !k.history.secondRun):
		k.report(&taskraftv1.HandlerReport{Resume: true})
	case !e.maybeInterrupted:
		k.report(&taskraftv1.HandlerReport{Settled: true})
	}
}

func (k *keptHandler) report(r *taskraftv1.HandlerReport) {
	if k.level >= feature.HandlerReports {
		k.w.handlerReporter.enqueue(&k.attempt.Load().task, r)
	}
}

// hasAttempt reports whether the handler can still record steps, which is true unless it has been
// discarded. k may be nil. The caller must hold history.mu.
func (k *keptHandler) hasAttempt() bool { return k == nil || !k.discarded }

// awaitAttempt asks the masters to wake a suspended task, and blocks until the handler is resumed
// or discarded. It does nothing if k is nil or not suspended. The caller must hold history.mu,
// which awaitAttempt releases while it waits.
func (k *keptHandler) awaitAttempt() {
	if k == nil || !k.suspended {
		return
	}
	h := k.history
	a := k.attempt.Load()
	wake := h.wakeup
	requested := k.resumeRequested
	k.resumeRequested = true
	h.mu.Unlock()
	defer h.mu.Lock()
	if !requested && !k.requestResume(a) {
		k.discardUnlessResumed(a)
	}
	<-wake
}

func (k *keptHandler) requestResume(a *attempt) bool {
	var resp *taskraftv1.StartWaitsResponse
	err := k.w.leaderConn.Do(k.ctx, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		resp, err = taskraftv1.NewWorkerServiceClient(conn).StartWaits(ctx, &taskraftv1.StartWaitsRequest{
			WorkerId: k.w.cfg.ID, BootId: k.w.bootID, Task: a.task.ID, Fence: a.task.Fence, Resume: true,
		})
		return err
	})
	return err == nil && resp.GetOutcome() == taskraftv1.StepOutcome_STEP_RECORDED
}
