package post

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/taskraft/taskraft/worker"
)

const (
	// outageTaskThreshold is how many different tasks must fail without a success in between to suggest an outage.
	outageTaskThreshold = 3
	// tasksPerPause is how many more different tasks must fail before the worker pauses. Until then it tries
	// the next task immediately, so that a run of bad tasks does not hold up good ones.
	tasksPerPause = 200
	// recentWindow is how long a success shows that the endpoint accepts this worker's credentials.
	recentWindow = time.Minute
	// maxSuspects bounds the failed tasks that are remembered.
	maxSuspects = 10_000
	// probeTimeout limits the HEAD request.
	probeTimeout = 3 * time.Second
	// A task that may be the cause of what looks like an outage waits for this long at least and at most.
	minSnooze, maxSnooze = time.Second, time.Minute
)

// endpointHealth is what recent responses say about the endpoint.
type endpointHealth struct {
	mu           sync.Mutex
	lastSuccess  time.Time            // when the latest successful request began
	failingSince time.Time            // of the first failure after the last success
	failing      map[uint64]bool      // the tasks that have failed since then, up to a streak
	suspects     map[uint64]time.Time // when tasks last failed without being blamed
	newFailures  int                  // tasks that have failed for the first time since the last success
	lastLogged   time.Time            // when a likely outage was last logged
	lastProbeOK  time.Time            // when a HEAD request last reached the application
}

// requestStart is the beginning of a request.
type requestStart struct {
	time, lastSuccess time.Time
	wasUp             bool // a HEAD request has just reached the application
}

// failureEvidence is what health knows about one failure.
type failureEvidence struct {
	repeated      bool          // the task has failed before, and was not blamed
	taskIsCause   bool          // another task has succeeded since then, so this task is the cause
	failingTasks  int           // different tasks that have failed since the last success, with this one
	failingFor    time.Duration // for how long they have
	recentSuccess bool          // a task has succeeded recently, before this request began
	shouldPause   bool          // so many tasks have failed that the worker should pause
	probeWorks    bool          // a HEAD request has reached the application recently, so a failed one shows an outage
}

func (h *endpointHealth) recordSuccess(task uint64, startTime time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if startTime.After(h.lastSuccess) {
		h.lastSuccess = startTime
	}
	clear(h.failing)
	h.newFailures = 0
	delete(h.suspects, task)
}

// startRequest returns what is known when a request begins. A success that comes later proves nothing about
// the request, which may have met the last moment of an outage.
func (h *endpointHealth) startRequest() requestStart {
	h.mu.Lock()
	defer h.mu.Unlock()
	return requestStart{time: time.Now(), lastSuccess: h.lastSuccess}
}

func (h *endpointHealth) recordFailure(task uint64, s requestStart, now time.Time) failureEvidence {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.failing) == 0 {
		h.failing, h.failingSince = map[uint64]bool{}, now
	}
	if len(h.failing) < outageTaskThreshold {
		h.failing[task] = true
	}
	before, repeated := h.suspects[task]
	if h.suspects == nil || len(h.suspects) >= maxSuspects {
		h.suspects = map[uint64]time.Time{}
	}
	h.suspects[task] = now
	if !repeated {
		h.newFailures++
	}
	return failureEvidence{
		repeated: repeated, taskIsCause: repeated && s.lastSuccess.After(before), failingTasks: len(h.failing),
		failingFor: now.Sub(h.failingSince), shouldPause: !repeated && h.newFailures%tasksPerPause == 0, recentSuccess: now.Sub(s.lastSuccess) < recentWindow,
		probeWorks: now.Sub(h.lastProbeOK) < recentWindow,
	}
}

// classifyFailure returns the handler's error for a failed request. It uses an attempt only if the task is the
// likely cause.
func (ep *endpoint) classifyFailure(ctx context.Context, task uint64, s requestStart, f requestFailure) error {
	denied := f.status == http.StatusUnauthorized || f.status == http.StatusForbidden || f.status == http.StatusProxyAuthRequired
	busy := f.status == http.StatusTooManyRequests || f.status == http.StatusServiceUnavailable
	unreachable := suggestsDown(f.status)
	if !denied && !busy && !unreachable {
		return f.taskErr
	}
	e := ep.health.recordFailure(task, s, time.Now())
	snooze := snoozeWithCause{f.err, worker.Snooze(max(f.retryAfter, min(max(e.failingFor*3/2, minSnooze), maxSnooze)))}
	if unreachable {
		switch status := ep.probe(ctx); {
		case suggestsDown(status):
			if ep.crashes.recordCrash(task, s.wasUp) || e.taskIsCause && !e.probeWorks {
				return f.taskErr
			}
			if f.retryAfter > 0 {
				return worker.Outage(snooze)
			}
			return worker.Outage(f.err) // no task is involved, so this one keeps its place
		case f.status == 0 || e.taskIsCause:
		case status >= 400 && e.failingTasks >= outageTaskThreshold: // from a route without HEAD, or from a proxy
			return ep.postpone(snooze, e)
		case status == http.StatusForbidden: // perhaps from a proxy that lets only POST through
			denied = true
		}
	}
	switch {
	case e.taskIsCause:
		return f.taskErr
	case busy && e.failingTasks >= outageTaskThreshold:
	case !denied, e.recentSuccess && e.repeated && e.failingTasks == 1:
		return f.taskErr
	}
	return ep.postpone(snooze, e)
}

// postpone returns the error of a task that may or may not be the cause. The other tasks will tell.
func (ep *endpoint) postpone(snooze snoozeWithCause, e failureEvidence) error {
	if e.shouldPause {
		return worker.Outage(snooze)
	}
	if (e.failingTasks >= outageTaskThreshold || !e.recentSuccess) && ep.health.shouldLogOutage(time.Now()) {
		ep.log.Warn("the webhook endpoint accepts no task, so tasks wait without using attempts", "err", snooze.error)
	}
	return snooze
}

// shouldLogOutage reports whether it is time to log a likely outage again.
func (h *endpointHealth) shouldLogOutage(now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if now.Sub(h.lastLogged) < recentWindow {
		return false
	}
	h.lastLogged = now
	return true
}

// suggestsDown reports whether a status, or 0 for no response, suggests that the application is unreachable.
func suggestsDown(status int) bool { return status == 0 || isGatewayStatus(status) }

// isGatewayStatus reports whether a proxy answers with this status when it cannot reach the application.
// The statuses from 520 are Cloudflare's.
func isGatewayStatus(status int) bool {
	return http.StatusBadGateway <= status && status <= http.StatusGatewayTimeout || 520 <= status && status <= 530
}

// probe returns the status of a request without a task, or 0 if there is no response.
func (ep *endpoint) probe(ctx context.Context) int {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodHead, ep.url.String(), nil)
	if err != nil {
		return 0
	}
	req.Header.Set("User-Agent", "Taskraft")
	req.Header.Set("Cache-Control", "no-cache")
	ep.authenticate(req)
	resp, err := ep.transport.RoundTrip(req)
	if err != nil {
		return 0
	}
	_ = resp.Body.Close() // it is empty
	if !suggestsDown(resp.StatusCode) {
		ep.health.mu.Lock()
		ep.health.lastProbeOK = time.Now()
		ep.health.mu.Unlock()
	}
	return resp.StatusCode
}

// snoozeWithCause is a snooze that keeps the text of its cause.
type snoozeWithCause struct {
	error
	snooze error
}

func (s snoozeWithCause) Unwrap() error { return s.snooze }
