package api

import (
	"encoding/hex"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/taskraft/taskraft/internal/calls/callpool"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/server/web/problem"
)

// callHeader carries a request's call id: a client id and a sequence number, which make any
// mutation safe to retry. The cluster stores each response until the client acknowledges it, and
// returns the stored response to a retry. A client that sends call ids therefore needs no
// idempotency keys.
const callHeader = "Taskraft-Call"

// nonceHeader has a random number for each call, which distinguishes identical calls from cloned
// processes. It is a separate header because older masters reject a callHeader with more fields.
const nonceHeader = "Taskraft-Nonce"

// clientIDBytes is the length of a client's random id.
const clientIDBytes = 16

// parseCallHeader parses "CLIENT NUMBER UNANSWERED": the client id in hexadecimal, the number of
// this call, and the lowest number without a response. The word "again" follows if the request may
// have been sent before.
func parseCallHeader(s string) (*taskraftv1.Call, bool) {
	words := strings.Fields(s)
	if len(words) != 3 && (len(words) != 4 || words[3] != "again") {
		return nil, false
	}
	client, err := hex.DecodeString(words[0])
	if err != nil || len(client) != clientIDBytes {
		return nil, false
	}
	c := &taskraftv1.Call{ClientId: client, Repeat: len(words) == 4}
	for i, n := range []*uint64{&c.Seq, &c.AckedBelow} {
		if *n, err = strconv.ParseUint(words[i+1], 10, 64); err != nil || *n == 0 {
			return nil, false
		}
	}
	return c, c.AckedBelow <= c.Seq
}

// parseCallID parses the request's call id and nonce, if it has them.
func (req *apiRequest) parseCallID() *problem.Problem {
	values := req.Header.Values(callHeader)
	if len(values) == 0 {
		return nil
	}
	call, ok := parseCallHeader(values[0])
	if !ok || len(values) > 1 {
		return newProblem(http.StatusBadRequest, reason.MalformedRequest,
			callHeader+": want a random client id of 32 hexadecimal digits, the number of the call, and the lowest call number that has no response yet")
	}
	// A client must not send both an idempotency key and a call id. A forwarded request may have
	// both, because the forwarding master can add a call id.
	if req.headers.idempotencyKey != "" && !req.forwarded {
		return newProblem(http.StatusBadRequest, reason.MalformedRequest, "Idempotency-Key and "+callHeader+" have the same purpose: send only one")
	}
	if nonce := req.Header.Get(nonceHeader); nonce != "" {
		var err error
		if call.Nonce, err = strconv.ParseUint(nonce, 16, 64); err != nil {
			return newProblem(http.StatusBadRequest, reason.MalformedRequest, nonceHeader+": want 16 hexadecimal digits, drawn at random for each call")
		}
	}
	req.headers.call = call
	return nil
}

// markMaybeApplied records that a master may have applied the request, so that later tries are
// marked as retries.
func (req *apiRequest) markMaybeApplied() {
	req.maybeApplied = true
	if c := req.headers.call; c != nil && !c.GetRepeat() {
		callpool.MarkRetry(c)
	}
}

// setCallHeaders sets the headers that forward a call id to the leader.
func setCallHeaders(h http.Header, c *taskraftv1.Call) {
	if c == nil {
		return
	}
	h.Set(callHeader, callpool.FormatHeader(c))
	if c.GetNonce() != 0 {
		h.Set(nonceHeader, fmt.Sprintf("%016x", c.GetNonce()))
	}
}

// setCallField copies the call id into the field "call" of the message m. It does nothing if call
// is nil or if m has no such field. A message without that field is safe to retry even without a
// call id.
func setCallField(m any, call *taskraftv1.Call) error {
	p, ok := m.(proto.Message)
	if call == nil || !ok {
		return nil
	}
	r := p.ProtoReflect()
	field := r.Descriptor().Fields().ByName("call")
	switch {
	case field == nil:
		return nil
	case r.Has(field):
		return malformedError(callHeader + ": the body also has a call id")
	}
	// clone it, because the API recycles some messages
	r.Set(field, protoreflect.ValueOfMessage(proto.Clone(call).ProtoReflect()))
	return nil
}
