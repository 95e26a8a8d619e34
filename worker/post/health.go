package post

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/taskraft/taskraft/worker"
)

const (
	// streak is how many different tasks must fail without a success in between to suggest an outage.
	streak = 3
	// pauseEvery is how many more different tasks must fail before the worker pauses. Until then it tries
	// the next task immediately, so that a run of bad tasks does not hold up good ones.
	pauseEvery = 200
	// recently is how long a success shows that the endpoint accepts this worker's credentials.
	recently = time.Minute
	// maxSuspects bounds the failed tasks that are remembered.
	maxSuspects = 10_000
	// probeTimeout limits the HEAD request.
	probeTimeout = 3 * time.Second
	// A task that may be the cause of what looks like an outage waits for this long at least and at most.
	minSnooze, maxSnooze = time.Second, time.Minute
)

// health is what recent responses say about the endpoint.
type health struct {
	mu       sync.Mutex
	lastGood time.Time            // when the latest successful request began
	since    time.Time            // of the first failure after the last success
	failing  map[uint64]bool      // the tasks that have failed since then, up to a streak
	suspects map[uint64]time.Time // when tasks last failed without being blamed
	fresh    int                  // tasks that have failed for the first time since the last success
	reported time.Time            // when a likely outage was last logged
	probed   time.Time            // when a HEAD request last reached the application
}

// start is the beginning of a request.
type start struct {
	at, lastGood time.Time
	wasUp        bool // a HEAD request has just reached the application
}

// evidence is what health knows about one failure.
type evidence struct {
	repeated bool          // the task has failed before, and was not blamed
	alone    bool          // another task has succeeded since then, so this task is the cause
	failing  int           // different tasks that have failed since the last success, with this one
	lasts    time.Duration // for how long they have
	worked   bool          // a task has succeeded recently, before this request began
	pause    bool          // so many tasks have failed that the worker should pause
	probes   bool          // a HEAD request has reached the application recently, so a failed one shows an outage
}

func (h *health) succeeded(task uint64, began time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if began.After(h.lastGood) {
		h.lastGood = began
	}
	clear(h.failing)
	h.fresh = 0
	delete(h.suspects, task)
}

// begin returns what is known when a request begins. A success that comes later proves nothing about
// the request, which may have met the last moment of an outage.
func (h *health) begin() start {
	h.mu.Lock()
	defer h.mu.Unlock()
	return start{at: time.Now(), lastGood: h.lastGood}
}

func (h *health) failed(task uint64, s start, now time.Time) evidence {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.failing) == 0 {
		h.failing, h.since = map[uint64]bool{}, now
	}
	if len(h.failing) < streak {
		h.failing[task] = true
	}
	before, repeated := h.suspects[task]
	if h.suspects == nil || len(h.suspects) >= maxSuspects {
		h.suspects = map[uint64]time.Time{}
	}
	h.suspects[task] = now
	if !repeated {
		h.fresh++
	}
	return evidence{
		repeated: repeated, alone: repeated && s.lastGood.After(before), failing: len(h.failing),
		lasts: now.Sub(h.since), pause: !repeated && h.fresh%pauseEvery == 0, worked: now.Sub(s.lastGood) < recently,
		probes: now.Sub(h.probed) < recently,
	}
}

// blame returns the handler's error for a failed request. It uses an attempt only if the task is the
// likely cause.
func (p *target) blame(ctx context.Context, task uint64, s start, f failure) error {
	denied := f.status == http.StatusUnauthorized || f.status == http.StatusForbidden || f.status == http.StatusProxyAuthRequired
	busy := f.status == http.StatusTooManyRequests || f.status == http.StatusServiceUnavailable
	unreachable := down(f.status)
	if !denied && !busy && !unreachable {
		return f.verdict
	}
	e := p.health.failed(task, s, time.Now())
	later := snoozed{f.err, worker.Snooze(max(f.after, min(max(e.lasts*3/2, minSnooze), maxSnooze)))}
	if unreachable {
		switch status := p.probe(ctx); {
		case down(status):
			if p.crashes.caused(task, s.wasUp) || e.alone && !e.probes {
				return f.verdict
			}
			if f.after > 0 {
				return worker.Outage(later)
			}
			return worker.Outage(f.err) // no task is involved, so this one keeps its place
		case f.status == 0 || e.alone:
		case status >= 400 && e.failing >= streak: // from a route without HEAD, or from a proxy
			return p.postpone(later, e)
		case status == http.StatusForbidden: // perhaps from a proxy that lets only POST through
			denied = true
		}
	}
	switch {
	case e.alone:
		return f.verdict
	case busy && e.failing >= streak:
	case !denied, e.worked && e.repeated && e.failing == 1:
		return f.verdict
	}
	return p.postpone(later, e)
}

// postpone returns the error of a task that may or may not be the cause. The other tasks will tell.
func (p *target) postpone(later snoozed, e evidence) error {
	if e.pause {
		return worker.Outage(later)
	}
	if (e.failing >= streak || !e.worked) && p.health.due(time.Now()) {
		p.log.Warn("the webhook endpoint accepts no task, so tasks wait without using attempts", "err", later.error)
	}
	return later
}

// due reports whether it is time to log a likely outage again.
func (h *health) due(now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if now.Sub(h.reported) < recently {
		return false
	}
	h.reported = now
	return true
}

// down reports whether a status, or 0 for no response, suggests that the application is unreachable.
func down(status int) bool { return status == 0 || fromGateway(status) }

// fromGateway reports whether a proxy answers with this status when it cannot reach the application.
// The statuses from 520 are Cloudflare's.
func fromGateway(status int) bool {
	return http.StatusBadGateway <= status && status <= http.StatusGatewayTimeout || 520 <= status && status <= 530
}

// probe returns the status of a request without a task, or 0 if there is no response.
func (p *target) probe(ctx context.Context) int {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodHead, p.url.String(), nil)
	if err != nil {
		return 0
	}
	req.Header.Set("User-Agent", "Taskraft")
	req.Header.Set("Cache-Control", "no-cache")
	p.authenticate(req)
	resp, err := p.route.RoundTrip(req)
	if err != nil {
		return 0
	}
	_ = resp.Body.Close() // it is empty
	if !down(resp.StatusCode) {
		p.health.mu.Lock()
		p.health.probed = time.Now()
		p.health.mu.Unlock()
	}
	return resp.StatusCode
}

// snoozed is a snooze that keeps the text of its cause.
type snoozed struct {
	error
	snooze error
}

func (s snoozed) Unwrap() error { return s.snooze }
