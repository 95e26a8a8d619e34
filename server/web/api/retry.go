package api

import (
	"errors"
	"math/rand/v2"
	"net/http"
	"strings"
	"time"

	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// A change of leader should not fail a request. The master that a client has called therefore
// retries the request at the next leader, if that is safe. To make it safe, the master assigns a
// call id, by which the cluster recognizes duplicates, to a request that has none.
//
// That includes a request with an Idempotency-Key, because such a key can expire during a failover.

// maxRetryAge limits how long this master retries a request to which it has assigned a call id. The
// cluster recognizes a duplicate for an hour, so the limit is far below that. A request gets this
// old only if the master's process was suspended.
const maxRetryAge = 10 * time.Minute

// assignCallID gives the request a call id, by which the cluster recognizes retries, if it needs
// one and can take one. m is the message that the gateway has built from the request. assignCallID
// also sets req.deduplicated.
//
// It runs before the request can have any effect, because every request passes through the local
// gateway before it is forwarded.
func (h *Handler) assignCallID(req *apiRequest, m any) {
	switch m := m.(type) {
	case *taskraftv1.SubmitBatchRequest:
		req.deduplicated = req.headers.idempotencyKey != "" || m.GetBatch().GetRequestId() != ""
	case interface{ GetCall() *taskraftv1.Call }:
		needsID := req.headers.call == nil && m.GetCall() == nil
		if needsID && !req.forwarded && !req.maybeApplied {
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
		// This is the rejection of a retry, for example by a rate limit. It would tell the client
		// that nothing was stored, although the original request may have been applied.
		return errRetryRejected
	}
	return nil
}

// isIdempotent reports whether a retry of the request has the same effect, and gets an equivalent
// response.
func (req *apiRequest) isIdempotent() bool {
	if req.streamed {
		return false // a streamed body cannot be sent again
	}
	path := req.URL.Path
	switch path[max(strings.LastIndexAny(path, "/:"), 0):] {
	case ":poll", ":heartbeat", ":complete", ":fail", ":report", ":steps", ":output", ":waits", ":handlers", ":cancel", ":pause", ":resume", ":prepare", ":release", ":preview":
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

// batchesPath is the path for submitting batches. Unlike other mutations, these requests cannot be
// deduplicated by a call id, because their message has no field for it.
const batchesPath = "/v1/batches"
