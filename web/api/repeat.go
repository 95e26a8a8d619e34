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

// repeatWithin is far less than the hour for which the cluster remembers a call. Only a master that
// was suspended has a request for so long.
const repeatWithin = 10 * time.Minute

// protect looks at the message that a request has become, and numbers the request if that is needed and
// possible. Every request is tried here before it is forwarded, so this precedes any effect.
func (h *Handler) protect(req *request, m any) {
	switch m := m.(type) {
	case *taskraftv1.SubmitBatchRequest:
		req.deduplicated = req.headers.key != "" || m.GetBatch().GetRequestId() != ""
	case interface{ GetCall() *taskraftv1.Call }:
		keyLasts := req.headers.key != "" && h.cfg.FeatureLevel() < feature.KeyWindows
		bare := !keyLasts && req.headers.call == nil && m.GetCall() == nil
		if bare && !req.forwarded && !req.sent && h.cfg.FeatureLevel() >= feature.CallHeader {
			req.headers.call, req.numberedAt = h.numbers.Take(), time.Now()
			req.headers.call.Nonce = rand.Uint64()
		}
		req.deduplicated = req.headers.key != "" || req.headers.call != nil
	}
}

// release frees the number that protect has given to a request.
func (h *Handler) release(req *request) {
	if req.numberedHere() {
		h.numbers.Put(req.headers.call)
	}
}

func (req *request) numberedHere() bool { return !req.numberedAt.IsZero() }

// tooOld reports whether the cluster may have forgotten a first try under this master's number. The
// monotonic clock can stand still while a machine sleeps, so the wall clock counts too.
func (req *request) tooOld() bool {
	return req.sent && req.numberedHere() && max(time.Since(req.numberedAt), time.Since(req.numberedAt.Round(0))) > repeatWithin
}

// Why an answer is withheld from the client.
var (
	errElsewhere    = errors.New("no longer the leader") // and it has done nothing
	errInterrupted  = errors.New("leadership was lost during the request")
	errInconclusive = errors.New("the repeat was rejected")
)

// withhold returns why an answer is not for the client, or nil if it is. why is the reason of its
// problem, and "" for a success.
func (req *request) withhold(status int, why string) error {
	busy := status == http.StatusTooManyRequests || status == http.StatusServiceUnavailable
	switch {
	case why == reason.NotLeader, why == reason.NoLeader:
		return errElsewhere
	case why == reason.OutcomeUnknown && !req.forwarded && req.idempotent():
		return errInterrupted
	case why != "" && req.sent && (req.numberedHere() || req.deduplicated && busy):
		// A rejection, say by a rate limit, promises that nothing was stored, but the first try may have been.
		return errInconclusive
	}
	return nil
}

// idempotent reports whether a request that is repeated has the same effect and an equivalent answer.
func (req *request) idempotent() bool {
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

// repeatable reports whether a request that is repeated has the same effect, at least.
func (req *request) repeatable() bool {
	switch req.Method {
	case http.MethodGet, http.MethodHead, http.MethodDelete, http.MethodPatch:
		return !req.streamed
	}
	return req.idempotent() || !req.streamed && req.URL.Path != batchesPath && (req.headers.key != "" || req.headers.call != nil)
}

// batchesPath is where batches are submitted. They have no room for a call number.
const batchesPath = "/v1/batches"
