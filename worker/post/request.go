package post

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"go.opentelemetry.io/otel/trace"
	"golang.org/x/net/http/httpguts"

	"github.com/taskraft/taskraft/internal/calls/tracing"
	"github.com/taskraft/taskraft/worker"
)

// newRequest builds the POST request for a task.
func (ep *endpoint) newRequest(ctx context.Context, t *worker.Task) (*http.Request, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, ep.url.String(), bytes.NewReader(t.Payload))
	if err != nil {
		return nil, err
	}
	payloadType, err := payloadContentType(t)
	if err != nil {
		return nil, err
	}
	h := req.Header
	set := func(name, value string) {
		if value != "" {
			h.Set(name, value)
		}
	}
	set("Content-Type", payloadType)
	set("User-Agent", "Taskraft")
	set("Taskraft-Task", strconv.FormatUint(t.ID, 10))
	set("Taskraft-Fence", strconv.FormatUint(t.Fence, 10))
	set("Taskraft-Attempt", strconv.Itoa(t.Attempt))
	set("Taskraft-Failures", strconv.Itoa(t.Failures))
	set("Taskraft-Last-Attempt", strconv.FormatBool(worker.IsLastAttempt(ctx)))
	set("Taskraft-Queue", escapeHeader(t.Queue))
	set("Taskraft-Kind", escapeHeader(t.Kind))
	set("Taskraft-Request-Id", escapeHeader(t.RequestID))
	set("Taskraft-Schedule", escapeHeader(t.Schedule))
	if !t.FireTime.IsZero() {
		set("Taskraft-Fire-Time", t.FireTime.UTC().Format(time.RFC3339))
	}
	key := worker.StepKey(ctx)
	set("Idempotency-Key", key)
	parent, state := tracing.Format(trace.SpanContextFromContext(ctx))
	set(tracing.ParentHeader, parent)
	set(tracing.StateHeader, state)
	ep.authenticate(req)
	if len(ep.keys) > 0 {
		sign(h, ep.keys, key, time.Now(), t.Payload)
	}
	return req, nil
}

// authenticate adds the credentials of the URL.
func (ep *endpoint) authenticate(req *http.Request) {
	if user := ep.url.User; user != nil {
		password, _ := user.Password()
		req.SetBasicAuth(user.Username(), password)
	}
}

// payloadContentType returns the Content-Type for a task's payload. A payload without a content
// type counts as JSON if it is valid JSON, as it does for typed handlers.
func payloadContentType(t *worker.Task) (string, error) {
	if t.ContentType == "" && json.Valid(t.Payload) {
		return "application/json", nil
	}
	if !httpguts.ValidHeaderFieldValue(t.ContentType) { // net/http would fail before connecting, which would look like an outage
		return "", fmt.Errorf("payload content type %q is not a valid header value", t.ContentType)
	}
	return t.ContentType, nil
}

// escapeHeader percent-encodes % and all bytes other than visible ASCII, so that any text is a
// valid header value that a URL decoder can restore. Most values need no escaping.
func escapeHeader(s string) string {
	var out strings.Builder
	for i := range len(s) {
		if c := s[i]; c > ' ' && c < 0x7f && c != '%' {
			out.WriteByte(c)
		} else {
			fmt.Fprintf(&out, "%%%02X", c)
		}
	}
	return out.String()
}
