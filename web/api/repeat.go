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

// A change of leader should not fail a request. The master that a client has called therefore repeats
// the request at the next leader, if that is safe. It makes it safe by numbering the calls of clients
// that send no number. Below level 6 an Idempotency-Key is enough. From then on, a key can expire during a failover.

// maxRetryAge is far less than the hour for which the cluster remembers a call. Only a master that
// was suspended has a request for so long.
const maxRetryAge = 10 * time.Minute

// assignCallID looks at the message that a request has become, and numbers the request if that is needed and
// possible. Every request is tried here before it is forwarded, so this precedes any effect.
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

// releaseCallID frees the number that protect has given to a request.
func (h *Handler) releaseCallID(req *apiRequest) {
	if req.hasLocalCallID() {
		h.callIDs.Put(req.headers.call)
	}
}

func (req *apiRequest) hasLocalCallID() bool { return !req.callIDAssignedAt.IsZero() }

// isTooOldToRetry reports whether the cluster may have forgotten a first try under this master's number. The
// monotonic clock can stand still while a machine sleeps, so the wall clock counts too.
func (req *apiRequest) isTooOldToRetry() bool {
	return req.maybeApplied && req.hasLocalCallID() && max(time.Since(req.callIDAssignedAt), time.Since(req.callIDAssignedAt.Round(0))) > maxRetryAge
}

// Why an answer is withheld from the client.
var (
	errNotLeader     = errors.New("no longer the leader") // and it has done nothing
	errInterrupted   = errors.New("leadership was lost during the request")
	errRetryRejected = errors.New("the repeat was rejected")
)

// withholdReason returns why an answer is not for the client, or nil if it is. why is the reason of its
// problem, and "" for a success.
func (req *apiRequest) withholdReason(status int, problemReason string) error {
	busy := status == http.StatusTooManyRequests || status == http.StatusServiceUnavailable
	switch {
	case problemReason == reason.NotLeader, problemReason == reason.NoLeader:
		return errNotLeader
	case problemReason == reason.OutcomeUnknown && !req.forwarded && req.isIdempotent():
		return errInterrupted
	case problemReason != "" && req.maybeApplied && (req.hasLocalCallID() || req.deduplicated && busy):
		// A rejection, say by a rate limit, promises that nothing was stored, but the first try may have been.
		return errRetryRejected
	}
	return nil
}

// isIdempotent reports whether a request that is repeated has the same effect and an equivalent answer.
func (req *apiRequest) isIdempotent() bool {
	if req.streamed {
		return false // its body is gone
	}
	path := req.URL.Path
	switch path[max(strings.LastIndexAny(path, "/:"), 0):] {
	case ":poll", ":heartbeat", ":complete", ":fail", ":report", ":steps", ":output", ":waits", ":handlers", ":cancel", ":pause", ":resume", ":prepare", ":release":
		return true
	}
	return req.deduplicated
}

// isRetryable reports whether a request that is repeated has the same effect, at least.
func (req *apiRequest) isRetryable() bool {
	switch req.Method {
	case http.MethodGet, http.MethodHead, http.MethodDelete, http.MethodPatch:
		return !req.streamed
	}
	return req.isIdempotent() || !req.streamed && req.URL.Path != batchesPath && (req.headers.idempotencyKey != "" || req.headers.call != nil)
}

// batchesPath is where batches are submitted. They have no room for a call number.
const batchesPath = "/v1/batches"
