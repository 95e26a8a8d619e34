package worker

import (
	"math/rand/v2"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// A worker that is unwell pauses: it takes no tasks for minPause, and for twice as
// long each time that it is unwell again, up to maxPause. Each success halves that.
const (
	minPause = time.Second
	maxPause = time.Minute
)

// pause begins a pause unless there is one, and returns its length. first reports
// that the worker was well before.
func (t *attemptTable) pause() (d time.Duration, first bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.paused || t.draining || t.closed {
		return 0, false
	}
	first = t.nextPause.Load() == 0
	next := max(time.Duration(t.nextPause.Load()), minPause)
	t.nextPause.Store(int64(min(2*next, maxPause)))
	d = next - next/4 + rand.N(next/2) // so that workers of one host do not come back together
	t.paused = true
	t.resumeTimer = time.AfterFunc(d, t.resume)
	t.releaseQueued()
	t.announceSlotState()
	return d, first
}

// resume ends the pause.
func (t *attemptTable) resume() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.paused = false
	t.wakeOne(&t.pool)
	t.wakeOne(&t.broadcastPool)
	t.announceSlotState()
}

// recordSuccess notes a success during or after a pause. It reports whether the worker is well. A worker that
// has more slots than resources fails first in each round, so all of its successes come during the pause.
// They shorten the next one, but only a success after the pause shows that the worker is well.
func (t *attemptTable) recordSuccess() (healthy bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	next := t.nextPause.Load()
	if next == 0 {
		return false
	}
	if next /= 2; t.paused {
		next = max(next, int64(minPause))
	} else if next < int64(minPause) {
		next = 0
	}
	t.nextPause.Store(next)
	return next == 0
}

// updateHealth draws conclusions about this worker from a report, and returns the report
// to send.
func (w *worker) updateHealth(a *attempt, r report) report {
	switch {
	case r.pauseReason != "":
		for _, t := range w.balancer.otherTables(w.table) { // they are on the same machine
			t.pause()
		}
		if d, first := w.table.pause(); first {
			w.log.Warn("the worker is temporarily unhealthy and has stopped taking tasks", "worker", w.cfg.ID, "task", a.task.ID, "dur", d, "err", r.pauseReason)
		} else if d > 0 {
			w.log.Debug("the worker is still unhealthy", "worker", w.cfg.ID, "task", a.task.ID, "dur", d, "err", r.pauseReason)
		}
	case r.release.GetReason() == taskraftv1.HandbackReason_CANNOT_RUN:
		if !w.table.recordCannotRun(a.task.ID) {
			return report{fail: &taskraftv1.Failure{Task: a.task.ID, Fence: a.task.Fence, Error: r.release.GetDetail()}}
		}
	}
	if r.complete != nil && w.table.nextPause.Load() != 0 {
		for _, t := range w.balancer.otherTables(w.table) { // they have paused together
			t.recordSuccess()
		}
		if w.table.recordSuccess() {
			w.log.Info("the worker is healthy again", "worker", w.cfg.ID)
		}
	}
	return r
}
