package api

import (
	"errors"
	"math/rand/v2"
	"net/http"
	"strings"
	"time"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// A change of leader should not fail a request. The master that a client has called therefore
// retries the request at the next leader, if that is safe. To make it safe, the master assigns a
// call id to requests that have none. Below feature level 6, an Idempotency-Key is enough. From
// that level on, a key can expire during a failover.

// maxRetryAge limits how long a request is retried with this master's call id. It is far less than
// the hour for which the cluster stores a call's outcome. Only a master that has been suspended
// holds a request for that long.
const maxRetryAge = 10 * time.Minute

// assignCallID inspects the message that the gateway has built from a request, and gives the
// request a call id if that is needed and possible. It also sets req.deduplicated. Every request is
// tried locally before it is forwarded, so this happens before the request can have any effect.
func (h *Handler) assignCallID(req *apiRequest, m any) {
	switch m := m.(type) {
	case *taskraftv1.SubmitBatchRequest:
		req.deduplicated = req.headers.idempotencyKey != "" || m.GetBatch().GetRequestId() != ""
	case interface{ GetCall() *taskraftv1.Call }:
		keySuffices := req.headers.idempotencyKey != "" && h.cfg.FeatureLevel() < feature.KeyWindows
		needsID := !keySuffices && req.headers.call == nil && m.GetCall() == nil
		if needsID && !req.forwarded && !req.maybeApplied && h.cfg.FeatureLevel() >= feature.CallHeader {
			req.headers.call, req.callIDAssignedAt = h.callIDs.Take(), time.Now()
			req.headers.call.Nonce = rand.Uint64()
		}
		req.deduplicated = req.headers.idempotencyKey != "" || req.headers.call != nil
	}
}

// releaseCallID returns the id from assignCallID, if there is one, to the pool.
func (h *Handler) releaseCallID(req *apiRequest) {
	if req.hasLocalCallID() {
		h.callIDs.Put(req.headers.call)
	}
}

func (req *apiRequest) hasLocalCallID() bool { return !req.callIDAssignedAt.IsZero() }

// isTooOldToRetry reports whether the cluster may have evicted the outcome of an earlier try with
// this master's call id. It checks the wall clock too, because the monotonic clock can stop while a
// machine sleeps.
func (req *apiRequest) isTooOldToRetry() bool {
	return req.maybeApplied && req.hasLocalCallID() && max(time.Since(req.callIDAssignedAt), time.Since(req.callIDAssignedAt.Round(0))) > maxRetryAge
}

// Reasons to withhold a response from the client.
var (
	errNotLeader     = errors.New("no longer the leader") // the master has not applied the request
	errInterrupted   = errors.New("leadership was lost during the request")
	errRetryRejected = errors.New("the retry was rejected")
)

// withholdReason returns why a response must be withheld from the client, or nil if it can be sent.
// problemReason is the reason code of an error response, and "" for a success.
func (req *apiRequest) withholdReason(status int, problemReason string) error {
	busy := status == http.StatusTooManyRequests || status == http.StatusServiceUnavailable
	switch {
	case problemReason == reason.NotLeader, problemReason == reason.NoLeader:
		return errNotLeader
	case problemReason == reason.OutcomeUnknown && !req.forwarded && req.isIdempotent():
		return errInterrupted
	case problemReason != "" && req.maybeApplied && (req.hasLocalCallID() || (req.deduplicated && busy)):
		// A rejection, for example by a rate limit, promises that nothing was stored, but the first
		// try may have been applied.
		return errRetryRejected
	}
	return nil
}

// isIdempotent reports whether a retry of the request has the same effect, and gets an equivalent
// response.
func (req *apiRequest) isIdempotent() bool {
	if req.streamed {
		return false // its body has been consumed
	}
	path := req.URL.Path
	switch path[max(strings.LastIndexAny(path, "/:"), 0):] {
	case ":poll", ":heartbeat", ":complete", ":fail", ":report", ":steps", ":output", ":waits", ":handlers", ":cancel", ":pause", ":resume", ":prepare", ":release":
		return true
	}
	return req.deduplicated
}

// isRetryable reports whether a retry of the request has the same effect. Unlike with isIdempotent,
// the response may differ.
func (req *apiRequest) isRetryable() bool {
	switch req.Method {
	case http.MethodGet, http.MethodHead, http.MethodDelete, http.MethodPatch:
		return !req.streamed
	}
	return req.isIdempotent() || (!req.streamed && req.URL.Path != batchesPath && (req.headers.idempotencyKey != "" || req.headers.call != nil))
}

// batchesPath is the path for submitting batches, whose message has no field for a call id.
const batchesPath = "/v1/batches"
