package worker

import (
	"context"
	"errors"
	"fmt"

	"github.com/taskraft/taskraft/internal/calls/blobcall"
)

// execute runs one attempt.
func (w *worker) execute(a *attempt) report {
	if h := a.steps.Load(); h != nil {
		return w.executeWorkflow(a, h)
	}
	return w.runHandler(&a.ctx, a)
}

// runHandler is handle, in a span if there is a tracer.
func (w *worker) runHandler(ctx context.Context, a *attempt) report {
	if w.tracer == nil {
		return w.handle(ctx, a)
	}
	return w.executeTraced(ctx, a)
}

// handle runs the handler for one attempt. If the handler is kept, the report is for its last one.
func (w *worker) handle(ctx context.Context, a *attempt) (r report) {
	t := &a.task
	defer func() {
		if p := recover(); p != nil {
			w.log.Warn("handler panicked", "worker", w.cfg.ID, "task", t.ID, "attempt", t.Attempt, "err", p)
			last, _ := a.last()
			r = reportOf(last, Result{}, panicError(p), w.cfg.MaxResult)
		}
	}()
	h := w.cfg.Handlers[t.Kind]
	if h == nil {
		h = w.cfg.Default
	}
	if h == nil { // masters of earlier versions do not know the worker's kinds
		err := CannotRun(fmt.Errorf("no handler for kind %q at worker %s", t.Kind, w.cfg.ID))
		return w.consider(a, reportOf(a, Result{}, err, w.cfg.MaxResult))
	}
	if err := a.load(ctx); err != nil {
		return reportOf(a, Result{}, err, w.cfg.MaxResult)
	}
	res, err := h(ctx, t)
	a, valid := a.last()
	if !valid {
		return release(&a.task)
	}
	if verdict := a.steps.Load().verdict(); verdict != nil && (IsPermanent(err) || !errors.Is(err, verdict)) {
		res, err = Result{}, verdict
	}
	if err == nil {
		err = Permanent(w.home.checkFollowing(res.FollowUp...))
	}
	if p, ok := errors.AsType[*parkError](err); ok && !IsPermanent(err) {
		if r.fail, err = suspension(ctx, p); err == nil {
			return w.consider(a, r)
		}
	}
	if err != nil {
		w.table.awaitRepair(a.task.Fence, err)
	}
	if a.trace || w.tracer != nil {
		res.FollowUp = propagateTrace(ctx, res.FollowUp)
	}
	if len(res.Data) > min(w.cfg.MaxResult, blobcall.Small) {
		r = w.reportLarge(ctx, a, res, err)
	} else {
		r = reportOf(a, res, err, w.cfg.MaxResult)
	}
	if steps := a.steps.Load(); steps != nil && r.complete != nil {
		steps.reportSignals(ctx, r.complete)
	}
	return w.consider(a, r)
}

// last returns the attempt that gets the report of a's handler, which has returned. A discarded handler has no valid one.
func (a *attempt) last() (last *attempt, valid bool) {
	k := a.keptHandler()
	if k == nil {
		return a, true
	}
	err := k.pin()
	return k.attempt.Load(), err == nil
}
