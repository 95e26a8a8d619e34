package post

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/taskraft/taskraft/worker"
)

const (
	// outageTaskThreshold is how many different tasks must fail without a success in between to
	// suggest an outage.
	outageTaskThreshold = 3
	// tasksPerPause makes the worker pause each time that this many different tasks have failed
	// without a success. In between, the worker tries the next task immediately, so that a series
	// of bad tasks does not delay good ones.
	tasksPerPause = 200
	// recentWindow is how long a success counts as proof that the endpoint accepts this worker's
	// credentials. It also limits the age of a successful probe, and is the interval between outage
	// warnings.
	recentWindow = time.Minute
	// maxSuspects bounds the number of failed tasks that are tracked.
	maxSuspects = 10_000
	// probeTimeout limits the HEAD request.
	probeTimeout = 3 * time.Second
	// The range of snooze delays for a task whose failure may or may not be part of an outage.
	minSnooze, maxSnooze = time.Second, time.Minute
)

// endpointHealth summarizes recent responses, to distinguish an outage of the endpoint from
// failures of single tasks.
type endpointHealth struct {
	mu               sync.Mutex
	lastSuccess      time.Time            // start time of the latest successful request
	failingSince     time.Time            // time of the first failure after the last success
	failing          map[uint64]bool      // tasks that have failed since the last success; at most outageTaskThreshold
	suspects         map[uint64]time.Time // by task: the time of its last failure that could have been an outage
	newlyFailedTasks int                  // number of tasks that have failed for the first time since the last success
	lastLogged       time.Time            // when a likely outage was last logged
	lastProbeOK      time.Time            // when a HEAD request last reached the application
}

// requestStartState records the start time of a request, and the endpoint's state at that time.
type requestStartState struct {
	time, lastSuccess time.Time
	appWasUp          bool // a HEAD request has just reached the application
}

// failureEvidence is what endpointHealth knows about the cause of one failure.
type failureEvidence struct {
	failedBefore  bool          // the task has failed before, in a way that could have been an outage
	taskIsCause   bool          // another task has succeeded since this task last failed, so this task is the cause
	failingTasks  int           // number of different tasks that have failed since the last success, including this one
	failingFor    time.Duration // time since the first failure after the last success
	recentSuccess bool          // a task succeeded recently, before this request started
	shouldPause   bool          // so many tasks have failed that the worker should pause
	probeWorks    bool          // a HEAD request has reached the application recently, so a failed one indicates an outage
}

func (h *endpointHealth) recordSuccess(task uint64, startTime time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if startTime.After(h.lastSuccess) {
		h.lastSuccess = startTime
	}
	clear(h.failing)
	h.newlyFailedTasks = 0
	delete(h.suspects, task)
}

// startRequest captures the endpoint's state just before a request is sent. If the request fails,
// only earlier successes count as evidence. A later success proves nothing, because the request may
// have hit the last moment of an outage.
func (h *endpointHealth) startRequest() requestStartState {
	h.mu.Lock()
	defer h.mu.Unlock()
	return requestStartState{time: time.Now(), lastSuccess: h.lastSuccess}
}

func (h *endpointHealth) recordFailure(task uint64, s requestStartState, now time.Time) failureEvidence {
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
		h.newlyFailedTasks++
	}
	return failureEvidence{
		failedBefore: repeated, taskIsCause: repeated && s.lastSuccess.After(before), failingTasks: len(h.failing),
		failingFor: now.Sub(h.failingSince), shouldPause: !repeated && h.newlyFailedTasks%tasksPerPause == 0, recentSuccess: now.Sub(s.lastSuccess) < recentWindow,
		probeWorks: now.Sub(h.lastProbeOK) < recentWindow,
	}
}

// classifyFailure returns the handler's error for a failed request. That error uses an attempt only
// if the task is the likely cause.
func (ep *endpoint) classifyFailure(ctx context.Context, task uint64, s requestStartState, f requestFailure) error {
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
			if ep.crashes.recordCrash(task, s.appWasUp) || (e.taskIsCause && !e.probeWorks) {
				return f.taskErr
			}
			if f.retryAfter > 0 {
				return worker.Outage(snooze)
			}
			// the probe, which carries no task, has failed too, so the task keeps its position in
			// the queue
			return worker.Outage(f.err)
		case f.status == 0 || e.taskIsCause:
		// The probe got an error status, and several tasks have failed. That status comes from a
		// route without HEAD support or from a proxy, so it does not show that the application is
		// up.
		case status >= 400 && e.failingTasks >= outageTaskThreshold:
			return ep.postpone(snooze, e)
		case status == http.StatusForbidden: // possibly from a proxy that allows only POST
			denied = true
		}
	}
	switch {
	case e.taskIsCause:
		return f.taskErr
	case busy && e.failingTasks >= outageTaskThreshold:
	case !denied, e.recentSuccess && e.failedBefore && e.failingTasks == 1:
		return f.taskErr
	}
	return ep.postpone(snooze, e)
}

// postpone returns the error for a failed request whose cause may be either the task or an outage.
// The error snoozes the task. Whether other tasks succeed in the meantime shows which of the two it
// was.
func (ep *endpoint) postpone(snooze snoozeWithCause, e failureEvidence) error {
	if e.shouldPause {
		return worker.Outage(snooze)
	}
	if (e.failingTasks >= outageTaskThreshold || !e.recentSuccess) && ep.health.shouldLogOutage(time.Now()) {
		ep.log.Warn("the webhook endpoint accepts no task, so tasks wait without using attempts", "err", snooze.error)
	}
	return snooze
}

// shouldLogOutage reports whether a likely outage should be logged now. It returns true at most
// once per recentWindow.
func (h *endpointHealth) shouldLogOutage(now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if now.Sub(h.lastLogged) < recentWindow {
		return false
	}
	h.lastLogged = now
	return true
}

// suggestsDown reports whether a status, or 0 for no response, suggests that the application is
// unreachable.
func suggestsDown(status int) bool { return status == 0 || isGatewayStatus(status) }

// isGatewayStatus reports whether proxies return this status when they cannot reach the
// application. The statuses from 520 are Cloudflare's.
func isGatewayStatus(status int) bool {
	return (http.StatusBadGateway <= status && status <= http.StatusGatewayTimeout) || (520 <= status && status <= 530)
}

// probe sends a HEAD request to the endpoint, and returns its status, or 0 if there is no response.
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
	_ = resp.Body.Close() // the body is empty
	if !suggestsDown(resp.StatusCode) {
		ep.health.mu.Lock()
		ep.health.lastProbeOK = time.Now()
		ep.health.mu.Unlock()
	}
	return resp.StatusCode
}

// snoozeWithCause is an error that snoozes the task, but has the text of the underlying failure.
type snoozeWithCause struct {
	error
	snooze error
}

func (s snoozeWithCause) Unwrap() error { return s.snooze }
