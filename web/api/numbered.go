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
	"github.com/taskraft/taskraft/web/problem"
)

// callHeader numbers the calls of a client, which makes every change safe to repeat: the cluster
// remembers the answers that the client does not have yet, and needs no key for each task.
const callHeader = "Taskraft-Call"

// nonceHeader has a random number for each call, which tells identical calls of cloned processes apart.
// It is a header of its own because older masters reject a callHeader with more words.
const nonceHeader = "Taskraft-Nonce"

// clientIDBytes is how long the random name of a client is, in bytes.
const clientIDBytes = 16

// parseCallHeader reads CLIENT NUMBER UNANSWERED and, for a request that may have been sent before, again.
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

// parseCallID reads the number of a request.
func (req *apiRequest) parseCallID() *problem.Problem {
	values := req.Header.Values(callHeader)
	if len(values) == 0 {
		return nil
	}
	call, ok := parseCallHeader(values[0])
	if !ok || len(values) > 1 {
		return newProblem(http.StatusBadRequest, reason.MalformedRequest,
			callHeader+": want 32 hexadecimal digits that the client has drawn, the number of the call, and the lowest number that has no answer yet")
	}
	if req.headers.idempotencyKey != "" && !req.forwarded { // a master adds its own number to a key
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

// markMaybeApplied notes that a master may have carried the request out.
func (req *apiRequest) markMaybeApplied() {
	req.maybeApplied = true
	if c := req.headers.call; c != nil && !c.GetRepeat() {
		callpool.MarkRetry(c)
	}
}

// setCallHeaders passes the number of a request on to the leader.
func setCallHeaders(h http.Header, c *taskraftv1.Call) {
	if c == nil {
		return
	}
	h.Set(callHeader, callpool.FormatHeader(c))
	if c.GetNonce() != 0 {
		h.Set(nonceHeader, fmt.Sprintf("%016x", c.GetNonce()))
	}
}

// setCallField puts the call into a message that has room for one. Others are safe to repeat anyway.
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
		return malformedError(callHeader + ": the body has a call, too")
	}
	r.Set(field, protoreflect.ValueOfMessage(proto.Clone(call).ProtoReflect())) // the API recycles some messages
	return nil
}
