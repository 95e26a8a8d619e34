package worker

import (
	"errors"
	"log/slog"
	"sync"
	"time"
)

const (
	// The worker logs a warning when a task snoozes for less than shortSnoozeThreshold,
	// snoozeWarningCount times in a row.
	shortSnoozeThreshold = time.Second
	snoozeWarningCount   = 20
	// maxSnoozeCounts bounds the entries of a snoozeCounter. Without a bound, the entries of tasks
	// that continue on other workers would leak.
	maxSnoozeCounts = 10_000
)

// logFailure logs an attempt that has failed: as an error if that makes its task DEAD, and otherwise as a warning.
func (t *attemptTable) logFailure(a *attempt, r report) {
	f := r.fail
	if f.GetSnooze() {
		t.warnAboutSnoozeLoop(a, f.GetRetryAfter().AsDuration())
		return
	}
	suspended := f.GetSuspend() != nil || f.GetRestart() != nil
	stopCause := a.ctx.cancelCause()
	if suspended || stopCause == ErrCancelled || errors.Is(stopCause, ErrLost) {
		return
	}
	timedOut := a.hasTimedOut()
	permanent := f.GetPermanent() && !timedOut // the masters ignore a report after the timeout
	level := slog.LevelError
	var message string
	switch {
	case permanent && f.GetElsewhere():
		message = "task failed, and is DEAD unless another worker can run it"
	case permanent, a.isLast(), timedOut && a.timeoutIsFinal:
		message = "task failed, and is DEAD"
	case a.errorLogged.Load():
		return
	default:
		level = slog.LevelWarn
		message = "task failed, and will be retried"
	}
	err := r.cause
	if err == nil {
		err = errors.New(f.GetError())
	}
	t.log.Log(a.ctx.base, level, message, "worker", t.worker, "task", a.task.ID, "attempt", a.task.Attempt,
		"queue", a.task.Queue, "kind", a.task.Kind, "err", err)
}

// hasTimedOut reports whether the attempt has timed out, according to either the worker's clock or
// the masters.
func (a *attempt) hasTimedOut() bool {
	deadline, limited := a.ctx.timeout.currentDeadline()
	return (limited && time.Until(deadline) <= 0) || errors.Is(a.ctx.cancelCause(), ErrTimedOut)
}

// warnAboutSnoozeLoop counts a snooze, and logs one warning for a task that keeps snoozing briefly.
// Snoozes use no attempt, so nothing else stops such a loop.
func (t *attemptTable) warnAboutSnoozeLoop(a *attempt, delay time.Duration) {
	if t.snoozes.record(a.task.ID, delay < shortSnoozeThreshold) == snoozeWarningCount {
		t.log.Warn("task keeps snoozing for less than a second: pass Snooze a longer delay, or use SnoozeHeader",
			"worker", t.worker, "task", a.task.ID, "kind", a.task.Kind, "count", snoozeWarningCount)
	}
}

// snoozeCounter counts the short snoozes of each task since its last long snooze.
type snoozeCounter struct {
	mu     sync.Mutex
	counts map[uint64]int
}

// record counts a short snooze, or resets the count after a long one. It returns the task's new
// count.
func (c *snoozeCounter) record(task uint64, short bool) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !short {
		delete(c.counts, task)
		return 0
	}
	if len(c.counts) >= maxSnoozeCounts {
		clear(c.counts)
	}
	mapPut(&c.counts, task, c.counts[task]+1)
	return c.counts[task]
}
