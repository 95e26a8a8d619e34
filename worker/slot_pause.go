package worker

import (
	"math/rand/v2"
	"time"
)

// An unhealthy worker pauses, which means that it takes no tasks. The first pause lasts minPause,
// and each further pause is twice as long, up to maxPause. Each successful task halves the next
// pause.
const (
	minPause = time.Second
	maxPause = time.Minute
)

// pause starts a pause and returns its length. It returns 0 if the table is already paused,
// draining or closed. first reports whether the worker was healthy until now.
func (t *attemptTable) pause() (d time.Duration, first bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.paused || t.draining || t.closed {
		return 0, false
	}
	first = t.nextPause.Load() == 0
	next := max(time.Duration(t.nextPause.Load()), minPause)
	t.nextPause.Store(int64(min(2*next, maxPause)))
	d = next - next/4 + rand.N(next/2) // jitter, so that the workers of one host do not resume together
	t.paused = true
	t.resumeTimer = time.AfterFunc(d, t.resume)
	t.releaseQueued()
	t.announceSlotState()
	return d, first
}

// resume ends the pause, and lets the pools take tasks again.
func (t *attemptTable) resume() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.paused = false
	t.wakeOne(&t.pool)
	t.wakeOne(&t.broadcastPool)
	t.announceSlotState()
}

// recordSuccess halves the next pause after a successful task, and reports whether the worker has
// just become healthy again.
//
// A success during a pause shortens the next pause, but cannot make the worker healthy. The reason
// is a worker that has more slots than resources. Each time that it resumes, its surplus tasks fail
// first and pause it again, so all of its successes arrive during a pause.
func (t *attemptTable) recordSuccess() (healthy bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	next := t.nextPause.Load()
	if next == 0 {
		return false
	}
	next /= 2
	if t.paused {
		next = max(next, int64(minPause))
	} else if next < int64(minPause) {
		next = 0
	}
	t.nextPause.Store(next)
	return next == 0
}

// updateHealth updates the worker's health from a report: an unwell report starts a pause, and a
// success shortens the next one. It returns the report to send, which is r unless the masters
// ignore CANNOT_RUN releases. Such a release then becomes a failure.
func (w *worker) updateHealth(a *attempt, r report) report {
	switch {
	case r.pauseReason != "":
		for _, t := range w.balancer.otherTables(w.table) { // the workers of other clusters run on the same machine
			t.pause()
		}
		if d, first := w.table.pause(); first {
			w.log.Warn("the worker is temporarily unhealthy and has stopped taking tasks", "worker", w.cfg.ID, "task", a.task.ID, "dur", d, "err", r.pauseReason)
		} else if d > 0 {
			w.log.Debug("the worker is still unhealthy", "worker", w.cfg.ID, "task", a.task.ID, "dur", d, "err", r.pauseReason)
		}
	}
	if r.complete != nil && w.table.nextPause.Load() != 0 {
		for _, t := range w.balancer.otherTables(w.table) { // the workers of all clusters have paused together
			t.recordSuccess()
		}
		if w.table.recordSuccess() {
			w.log.Info("the worker is healthy again", "worker", w.cfg.ID)
		}
	}
	return r
}
