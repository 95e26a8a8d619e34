package api

import (
	"context"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/server/web/problem"
)

// requestHeaders holds the parsed headers of a request.
type requestHeaders struct {
	idempotencyKey string
	call           *taskraftv1.Call
	wait           time.Duration // the duration in the header "Prefer: wait=N"
	lastEventID    string
	cursor         followCursor // lastEventID in parsed form, for a stream that follows a task
	accept         string       // the media type of the response; empty means JSON
	isHead         bool         // a HEAD request, which gets only the response headers
	isWebSocket    bool         // the request is the handshake of a WebSocket
	acceptsBlobs   bool         // the client can download blobs
}

type headersKey struct{}

func headersFromContext(ctx context.Context) requestHeaders {
	h, _ := ctx.Value(headersKey{}).(requestHeaders)
	return h
}

const (
	maxIdempotencyKeyBytes = 128 // the same limit as for request_id
	maxWait                = 60 * time.Second
)

func (req *apiRequest) parseHeaders() *problem.Problem {
	for _, h := range []string{"Traceparent", "Tracestate"} {
		if strings.ContainsFunc(req.Header.Get(h), func(r rune) bool { return r < ' ' || r > '~' }) {
			req.Header.Del(h) // ignore a malformed trace context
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
	req.headers.isWebSocket = isWebSocketHandshake(req.Request)
	if !req.headers.isWebSocket {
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

// parseIdempotencyKey parses a key with or without quotes, and reports whether it is valid. It
// ignores any parameters after a quoted key.
func parseIdempotencyKey(s string) (string, bool) {
	if strings.HasPrefix(s, `"`) {
		s = unquote(strings.TrimSpace(splitOutsideQuotes(s, ';')[0]))
	}
	return s, s != "" && len(s) <= maxIdempotencyKeyBytes && !strings.ContainsAny(s, "\"\\")
}
