package api

import (
	"context"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/web/problem"
)

// requestHeaders are the values of a request's headers.
type requestHeaders struct {
	idempotencyKey string // Idempotency-Key
	call           *taskraftv1.Call
	wait           time.Duration // Prefer: wait=N
	lastEventID    string        // Last-Event-ID
	cursor         followCursor  // the same, of a stream about one task
	accept         string        // the media type of the answer; empty: JSON
	isHead         bool          // only the headers of the answer are wanted
	isWebSocket    bool          // the request is the handshake of a WebSocket
	acceptsBlobs   bool          // the client can download blobs
}

type headersKey struct{}

func headersFromContext(ctx context.Context) requestHeaders {
	h, _ := ctx.Value(headersKey{}).(requestHeaders)
	return h
}

const (
	maxIdempotencyKeyBytes = 128 // bytes, as of request_id
	maxWait                = 60 * time.Second
)

func (req *apiRequest) parseHeaders() *problem.Problem {
	for _, h := range []string{"Traceparent", "Tracestate"} {
		if strings.ContainsFunc(req.Header.Get(h), func(r rune) bool { return r < ' ' || r > '~' }) {
			req.Header.Del(h) // a trace context that cannot be read is ignored
		}
	}
	if v := req.Header.Values("Idempotency-Key"); len(v) > 0 {
		key, ok := parseIdempotencyKey(v[0])
		if len(v) > 1 || !ok {
			return newProblem(http.StatusBadRequest, reason.MalformedRequest, "Idempotency-Key: want one key of 1 to "+strconv.Itoa(maxIdempotencyKeyBytes)+" bytes, bare or in quotes")
		}
		req.headers.idempotencyKey = key
	}
	if p := req.parseCallID(); p != nil {
		return p
	}
	req.headers.wait = preferredWait(req.Header.Values("Prefer"))
	if req.headers.isWebSocket = isWebSocketHandshake(req.Request); !req.headers.isWebSocket {
		req.headers.accept = negotiateMediaType(req.Header.Values("Accept"))
	}
	req.headers.acceptsBlobs = req.Header.Get("Taskraft-Blobs") != ""
	req.headers.isHead = req.Method == http.MethodHead
	req.headers.lastEventID = req.Header.Get("Last-Event-ID")
	if req.headers.lastEventID != "" && strings.HasSuffix(req.URL.Path, ":follow") {
		cursor, err := parseFollowCursor(req.headers.lastEventID)
		if err != nil {
			p := problem.FromError(err)
			return &p
		}
		req.headers.cursor = cursor
	}
	if v, present := req.URL.Query()[redirectParam]; present {
		on, err := strconv.ParseBool(v[0])
		if err != nil {
			return newProblem(http.StatusBadRequest, reason.MalformedRequest, "redirect: got "+problem.Quote(v[0])+", want 1 or 0")
		}
		req.redirect = on
	}
	return nil
}

// parseIdempotencyKey reads key and "key"; parameters behind the latter mean nothing here.
func parseIdempotencyKey(s string) (string, bool) {
	if strings.HasPrefix(s, `"`) {
		s = unquote(strings.TrimSpace(splitOutsideQuotes(s, ';')[0]))
	}
	return s, s != "" && len(s) <= maxIdempotencyKeyBytes && !strings.ContainsAny(s, "\"\\")
}
