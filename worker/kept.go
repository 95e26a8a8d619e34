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
	// A timeout around a handler was meant for one attempt, so the handler is kept only for this fraction of it.
	keepTimeoutDivisor = 10
	// unwindTimeout is how long the context of a handler lasts once it has been dropped between two attempts.
	unwindTimeout = 10 * time.Second
)

// keptHandler is a handler that can outlive its attempts, because its history is too long to replay after every wait, or
// because it is a rerun. It has a goroutine of its own. The goroutine of a slot lends it an attempt, and reports the
// suspension.
type keptHandler struct {
	w           *worker
	history     *history
	level       uint32                  // of the cluster
	attempt     atomic.Pointer[attempt] // the latest
	baseCtx     keptContext
	watch       contextWatch
	ctx         context.Context
	cancel      context.CancelCauseFunc
	startTime   time.Time
	idle        chan struct{} // holds a token when the task may be ready for a suspension
	finalReport chan report   // of the handler's return

	// Guarded by history.mu.
	suspended       bool
	resumeRequested bool      // the masters know that it can continue
	discarded       bool      // it was dropped while it had no attempt
	keepDeadline    time.Time // see keepTimeoutDivisor; zero: no limit
	expiryTimer     *time.Timer

	// Guarded by keptSet.mu.
	element        *list.Element
	bytes          int
	protectedUntil time.Time
}

// runKept runs a handler that can be kept, and returns the report of its first attempt.
func (w *worker) runKept(a *attempt, h *history) report {
	k := &keptHandler{w: w, history: h, startTime: time.Now(), idle: make(chan struct{}, 1), finalReport: make(chan report, 1)}
	k.level = recorderFrom(&a.ctx).recentLevel()
	k.attempt.Store(a)
	k.baseCtx = keptContext{base: a.ctx.base, handler: k, done: make(chan struct{})}
	k.ctx, k.cancel = context.WithCancelCause(&k.baseCtx)
	h.kept = k
	w.kept.running.Go(func() {
		var r report
		defer func() { // also after runtime.Goexit
			k.cancel(nil)
			k.finalReport <- r
		}()
		r = w.runHandler(withContextWatch(k.ctx), a)
	})
	return k.serve(a)
}

// serve waits until the handler returns or is suspended, and returns the report of its attempt.
func (k *keptHandler) serve(a *attempt) report {
	a.lentToKept = true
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

// keepDuration returns for how long the handler should be kept. Called with history.mu held.
func (k *keptHandler) keepDuration() time.Duration {
	keep := max(k.history.keepAdvice, k.history.plan.keep)
	if !k.keepDeadline.IsZero() {
		keep = min(keep, time.Until(k.keepDeadline))
	}
	if h := k.history; keep < 2*h.plan.lag && h.stepCount <= h.plan.stepCount { // its slow goroutine needs the time in a slot
		return 0
	}
	return keep
}

// trySuspend takes the attempt from a handler that only waits, and reports whether it has.
func (k *keptHandler) trySuspend(a *attempt) bool {
	h := k.history
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.busyCount > 0 || !h.isBlockedInSlot():
		return false
	case a.noKeep || k.level < feature.KeptHandlers || k.keepDuration() <= 0:
		return false
	case h.nestedWait || h.callsDeferred: // only a replay continues it
		return false
	case h.plan.mayFail || len(h.hiddenErrors)+len(h.unrecordedFailures) > 0: // it may need the attempt for a failure
		return false
	case h.mismatchErr != nil || slices.ContainsFunc(h.pendingStarts, h.callChangesType):
		return false
	case !k.w.kept.add(k, a.payloadSize()+h.size.bytes+h.size.blobBytes+h.childBytes, h.secondRun):
		return false
	}
	k.suspended, k.resumeRequested = true, false
	return true
}

// holdSlot gives an idle handler that cannot be kept its time in the slot, and then drops it.
func (k *keptHandler) holdSlot(a *attempt) {
	h := k.history
	h.mu.Lock()
	hold := h.plan.hold
	if h.stepCount > h.plan.stepCount { // a slow goroutine has come in time
		hold -= (lagFactor - 1) * h.plan.lag
	}
	if deadline, ok := a.ctx.Deadline(); ok {
		available := deadline.Sub(h.firstBlocked)
		needed := min(h.plan.lag*3/2, available/10*9)
		hold = min(hold, max(available/2, needed))
	}
	remaining := hold - time.Since(h.firstBlocked)
	idle := h.busyCount == 0 && h.isBlockedInSlot() && !time.Now().Before(h.idleAt) // else it has moved on since it was idle
	if idle && remaining <= 0 {
		h.drop()
	}
	h.mu.Unlock()
	if !idle || remaining <= 0 {
		return
	}
	_ = h.flushWaits(&a.ctx) // the suspension sends what is left
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.busyCount == 0 {
		h.scheduleIdle(max(remaining, time.Until(h.idleAt)))
	}
}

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
		s.Handler = &taskraftv1.SuspendedHandler{Kept: true, ReplayAfter: durationpb.New(keep + secondRunDelay)}
	} else { // the task wakes after that time, and the handler is dropped in that attempt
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

// resume gives a suspended handler its next attempt, whose history has only the news. It reports whether it could.
func (k *keptHandler) resume(a *attempt, update *history) bool {
	h := k.history
	h.mu.Lock()
	defer h.mu.Unlock()
	if update.resumedFence != k.attempt.Load().task.Fence || k.ctx.Err() != nil || !h.extend(update) {
		return false
	}
	if time.Since(k.startTime) >= rerunLifetime { // a loop of short waits would never run the code before it again
		h.plan = rerunPlan{failing: h.plan.failing, mayFail: h.plan.mayFail}
	}
	k.expiryTimer.Stop()
	k.attempt.Store(a)
	k.suspended = false
	h.wakeAll()
	return true
}

// discardUnlessResumed discards the handler if it has not been resumed since this attempt.
func (k *keptHandler) discardUnlessResumed(a *attempt) {
	if k.w.kept.remove(k, a) {
		k.discard()
	}
}

// discard drops a handler that has been taken out of the keptSet. It counts as cut off until it has returned.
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

// reportExit tells the masters whether a discarded handler, which has returned, needs a second run.
func (k *keptHandler) reportExit(e handlerExit) {
	slowBranch := e.rerun != nil && e.rerun.lag > lagTolerance
	switch {
	case k.ctx.Err() != nil:
	case slowBranch || (!e.suspend && !k.history.secondRun):
		k.report(&taskraftv1.HandlerReport{Resume: true})
	case !e.maybeCutOff:
		k.report(&taskraftv1.HandlerReport{Settled: true})
	}
}

func (k *keptHandler) report(r *taskraftv1.HandlerReport) {
	if k.level >= feature.HandlerReports {
		k.w.handlerReporter.enqueue(&k.attempt.Load().task, r)
	}
}

// hasAttempt reports whether the handler can record anything. k may be nil. Called with history.mu held.
func (k *keptHandler) hasAttempt() bool { return k == nil || !k.discarded }

// awaitAttempt has a suspended task woken, and returns when the handler is resumed or discarded. k may be nil. Called with
// history.mu held.
func (k *keptHandler) awaitAttempt() {
	if k == nil || !k.suspended {
		return
	}
	h := k.history
	a, wake, requested := k.attempt.Load(), h.wakeup, k.resumeRequested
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
