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

// headers are the values of a request's headers.
type headers struct {
	key    string // Idempotency-Key
	call   *taskraftv1.Call
	wait   time.Duration // Prefer: wait=N
	last   string        // Last-Event-ID
	at     place         // the same, of a stream about one task
	accept string        // the media type of the answer; empty: JSON
	head   bool          // only the headers of the answer are wanted
	socket bool          // the request is the handshake of a WebSocket
	blobs  bool          // the client can download blobs
}

type headersKey struct{}

func headersOf(ctx context.Context) headers {
	h, _ := ctx.Value(headersKey{}).(headers)
	return h
}

const (
	maxKey  = 128 // bytes, as of request_id
	maxWait = 60 * time.Second
)

func (req *request) readHeaders() *problem.Problem {
	for _, h := range []string{"Traceparent", "Tracestate"} {
		if strings.ContainsFunc(req.Header.Get(h), func(r rune) bool { return r < ' ' || r > '~' }) {
			req.Header.Del(h) // a trace context that cannot be read is ignored
		}
	}
	if v := req.Header.Values("Idempotency-Key"); len(v) > 0 {
		key, ok := unquoted(v[0])
		if len(v) > 1 || !ok {
			return refusal(http.StatusBadRequest, reason.MalformedRequest, "Idempotency-Key: want one key of 1 to "+strconv.Itoa(maxKey)+" bytes, bare or in quotes")
		}
		req.headers.key = key
	}
	if p := req.readCall(); p != nil {
		return p
	}
	req.headers.wait = preferredWait(req.Header.Values("Prefer"))
	if req.headers.socket = asksForSocket(req.Request); !req.headers.socket {
		req.headers.accept = accepted(req.Header.Values("Accept"))
	}
	req.headers.blobs = req.Header.Get("Taskraft-Blobs") != ""
	req.headers.head = req.Method == http.MethodHead
	req.headers.last = req.Header.Get("Last-Event-ID")
	if req.headers.last != "" && strings.HasSuffix(req.URL.Path, ":follow") {
		at, err := parsePlace(req.headers.last)
		if err != nil {
			p := problem.FromError(err)
			return &p
		}
		req.headers.at = at
	}
	if v, asked := req.URL.Query()[redirectParam]; asked {
		on, err := strconv.ParseBool(v[0])
		if err != nil {
			return refusal(http.StatusBadRequest, reason.MalformedRequest, "redirect: got "+problem.Quote(v[0])+", want 1 or 0")
		}
		req.redirect = on
	}
	return nil
}

// unquoted reads key and "key"; parameters behind the latter mean nothing here.
func unquoted(s string) (string, bool) {
	if strings.HasPrefix(s, `"`) {
		s = bare(strings.TrimSpace(splitOutsideQuotes(s, ';')[0]))
	}
	return s, s != "" && len(s) <= maxKey && !strings.ContainsAny(s, "\"\\")
}
