package post

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/internal/input/retryafter"
	"github.com/taskraft/taskraft/internal/security/redact"
	"github.com/taskraft/taskraft/worker"
)

// Limits on the size of a failed response's body, and on the time to read it. The status has
// already decided the outcome, so the body is only informational.
const (
	maxFailureBodyBytes = 4 << 10
	failureBodyTimeout  = 2 * time.Second
	maxErrorLineBytes   = 200 // how much of the body an error quotes
)

// retryableStatuses are the statuses below 500 after which the same request may succeed.
var retryableStatuses = []int{http.StatusRequestTimeout, http.StatusTooEarly, http.StatusTooManyRequests}

// requestFailure describes a request that did not succeed.
type requestFailure struct {
	status     int           // 0 if the connection broke before a response
	err        error         // describes the failure, without marking it as permanent or setting a retry delay
	taskErr    error         // the error to return if the task, and not an outage, has caused the failure
	retryAfter time.Duration // from Retry-After; 0 if there was none
	holdFor    time.Duration // how long the endpoint wants no requests; 0 if it has not asked for a pause
}

// readResponse converts a response into a result, and a failure if there is one. cancel aborts the
// request.
func (ep *endpoint) readResponse(ctx context.Context, resp *http.Response, cancel func()) (worker.Result, *requestFailure) {
	res := worker.Result{ContentType: mediaType(resp.Header.Get("Content-Type"))}
	f := &requestFailure{status: resp.StatusCode}
	if resp.StatusCode/100 == 2 {
		// Closing a body before its end closes the connection, so the rest is never downloaded.
		var err error
		maxBytes := cmp.Or(ep.maxResult, blobref.MaxSize)
		res.Data, err = io.ReadAll(io.LimitReader(resp.Body, int64(maxBytes)+1))
		if ep.maxResult == 0 && len(res.Data) > maxInlineResultBytes && !worker.HasLargeValues(ctx) {
			maxBytes = maxInlineResultBytes
		}
		switch {
		case len(res.Data) > maxBytes: // the task has succeeded, but a truncated body could be mistaken for a complete one
			note := fmt.Appendf(nil, "%s: the response is larger than %d bytes, and was not kept", statusText(resp), maxBytes)
			return worker.Result{Data: note[:min(len(note), maxBytes)], ContentType: "text/plain"}, nil
		case err != nil:
			f.taskErr = ep.noResponseError(ctx, fmt.Errorf("read the response: %w", err))
			return worker.Result{}, f
		}
		return res, nil
	}
	timer := time.AfterFunc(failureBodyTimeout, cancel)
	defer timer.Stop()
	res.Data, _ = io.ReadAll(io.LimitReader(resp.Body, maxFailureBodyBytes))
	res.Data = ep.hideQuery(res.Data)
	f.err = ep.wrapError(errors.New(statusText(resp) + errorDetail(resp, res)))
	f.taskErr = f.err
	if resp.StatusCode < 500 && !slices.Contains(retryableStatuses, resp.StatusCode) {
		f.taskErr = worker.Permanent(f.err)
	} else if d, ok := retryafter.Parse(resp.Header.Get("Retry-After"), time.Now()); ok {
		f.taskErr, f.retryAfter = worker.RetryAfter(f.err, d), d
		if resp.StatusCode == http.StatusTooManyRequests || resp.StatusCode == http.StatusServiceUnavailable {
			f.holdFor = max(d, minSnooze)
		}
	} else if resp.StatusCode == http.StatusTooManyRequests {
		f.holdFor = retryafter.DefaultSnooze
	}
	return res, f
}

// hideQuery removes the parameters of the endpoint's URL from the body of a failed response, which
// is stored with the task. Frameworks quote the requested URL when they have no route for it.
func (ep *endpoint) hideQuery(body []byte) []byte {
	for parameter := range strings.SplitSeq(ep.url.RawQuery, "&") {
		if parameter != "" {
			body = bytes.ReplaceAll(body, []byte(parameter), []byte(redact.Placeholder))
		}
	}
	return body
}

// mediaType converts a Content-Type header into a valid content type for a result. If the masters
// would reject the header, it drops the parameters or returns "", so that the header cannot fail a
// task that has succeeded.
func mediaType(header string) string {
	const maxBytes = 128
	base, _, _ := strings.Cut(header, ";")
	for _, text := range []string{header, strings.TrimSpace(base)} {
		if len(text) <= maxBytes && utf8.ValidString(text) && !strings.ContainsFunc(text, unicode.IsControl) {
			return text
		}
	}
	return ""
}

// statusText returns the status code with its standard text, because the server's own text is
// arbitrary.
func statusText(resp *http.Response) string {
	return strings.TrimSpace(strconv.Itoa(resp.StatusCode) + " " + http.StatusText(resp.StatusCode))
}

// errorDetail returns a suffix that explains a status to a user: the target of a redirect, or the
// first line of a body that is not HTML.
func errorDetail(resp *http.Response, res worker.Result) string {
	if resp.StatusCode/100 == 3 {
		const advice = " (redirects are not followed: configure the final URL)"
		if to, err := resp.Location(); err == nil {
			return fmt.Sprintf("%s: %.*s", advice, maxErrorLineBytes, redactURL(to))
		}
		return advice
	}
	if strings.Contains(cmp.Or(res.ContentType, http.DetectContentType(res.Data)), "html") {
		return ""
	}
	line, _, _ := strings.Cut(strings.TrimSpace(string(res.Data)), "\n")
	line = strings.ToValidUTF8(line[:min(len(line), maxErrorLineBytes)], "")
	if line == "" {
		return ""
	}
	return ": " + line
}
