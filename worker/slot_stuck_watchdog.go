package worker

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// ErrHandlerStuck is matched by the error of a Run that has shut down because a handler was stuck
// for Config.ExitWhenStuck. The handler may still be running, so the process should exit.
var ErrHandlerStuck = errors.New("a handler is stuck")

// watchdogInterval is how often the watchdog looks for stuck handlers.
const watchdogInterval = 250 * time.Millisecond

// startWatchdog starts a goroutine that looks for stuck handlers, if the worker has a Probe or
// ExitWhenStuck. The channel overdue receives the first attempt whose handler has been stuck for
// ExitWhenStuck. The caller must call stop, which waits for the goroutine.
func (w *worker) startWatchdog(ctx context.Context) (overdue <-chan *attempt, stop func()) {
	if w.cfg.Probe == nil && w.cfg.ExitWhenStuck == 0 {
		return nil, func() {}
	}
	found := make(chan *attempt, 1)
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		ticker := time.NewTicker(watchdogInterval)
		defer ticker.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-ticker.C:
			}
			w.table.watchLocallyStopped()
			if a := w.table.markOverdue(w.cfg.ExitWhenStuck); a != nil {
				select {
				case found <- a:
				default:
				}
			}
		}
	})
	return found, func() {
		cancel()
		watching.Wait()
	}
}

// reportOverdue logs that the worker shuts down because the handler of a is stuck, and returns the
// error for Run. It also logs because the drain can delay that error for a long time.
func (w *worker) reportOverdue(a *attempt) error {
	w.log.Error("shutting down because a handler is stuck", "worker", w.cfg.ID, "task", a.task.ID,
		"attempt", a.task.Attempt, "kind", a.task.Kind, "dur", w.cfg.ExitWhenStuck)
	return fmt.Errorf("%w: task %d of kind %q did not return within %s of being told to stop",
		ErrHandlerStuck, a.task.ID, a.task.Kind, w.cfg.ExitWhenStuck)
}

// watchLocallyStopped calls watchForStuck for the handlers that the worker itself has told to stop,
// by a timeout or by self-fencing. No abort arrives for them while the masters are unreachable.
func (t *attemptTable) watchLocallyStopped() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, a := range t.held {
		if a.stage != stageRunning || a.handlerReturned.Load() {
			continue
		}
		if a.hasTimedOut() || errors.Is(a.ctx.cancelCause(), ErrSelfFenced) {
			t.watchForStuck(a)
		}
	}
}

// markOverdue marks the stuck handlers that were told to stop at least limit ago. It returns the
// first attempt that it has newly marked, or nil. A limit of 0 means no limit.
func (t *attemptTable) markOverdue(limit time.Duration) (first *attempt) {
	if limit == 0 {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range t.stuck {
		slot := &t.stuck[i]
		a := slot.attempt
		if a.handlerReturned.Load() || slot.overdue || time.Since(slot.since) < limit {
			continue
		}
		slot.overdue = true
		if first == nil {
			first = a
		}
		t.notifyWaiters()
	}
	return first
}
