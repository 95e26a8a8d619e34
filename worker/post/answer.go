package post

import (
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
	"github.com/taskraft/taskraft/worker"
)

// What is kept of an answer that is a failure, and how long the rest of it may take: the status has
// decided already.
const (
	maxFailureBodyBytes = 4 << 10
	failureBodyTimeout  = 2 * time.Second
	maxErrorLineBytes   = 200 // of it in the error
)

// retryableStatuses are the statuses below 500 after which the same request may succeed.
var retryableStatuses = []int{http.StatusRequestTimeout, http.StatusTooEarly, http.StatusTooManyRequests}

// requestFailure is a request that did not succeed.
type requestFailure struct {
	status     int           // 0: the connection broke before a response
	err        error         // what happened
	taskErr    error         // the same, marked with what it means if the task is to blame
	retryAfter time.Duration // from Retry-After; 0 if there was none
}

// readResponse makes a result of an answer. end ends the request.
func (ep *endpoint) readResponse(ctx context.Context, resp *http.Response, cancel func()) (worker.Result, *requestFailure) {
	res := worker.Result{ContentType: mediaType(resp.Header.Get("Content-Type"))}
	f := &requestFailure{status: resp.StatusCode}
	if resp.StatusCode/100 == 2 {
		// Closing a body that was not read to its end closes the connection: the rest is never fetched.
		var err error
		maxBytes := cmp.Or(ep.maxResult, blobref.MaxSize)
		res.Data, err = io.ReadAll(io.LimitReader(resp.Body, int64(maxBytes)+1))
		if ep.maxResult == 0 && len(res.Data) > maxInlineResultBytes && !worker.HasLargeValues(ctx) {
			maxBytes = maxInlineResultBytes
		}
		switch {
		case len(res.Data) > maxBytes: // the work is done, and a part of the body would pass for all of it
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
	f.err = ep.wrapError(errors.New(statusText(resp) + errorDetail(resp, res)))
	f.taskErr = f.err
	if resp.StatusCode < 500 && !slices.Contains(retryableStatuses, resp.StatusCode) {
		f.taskErr = worker.Permanent(f.err)
	} else if d, ok := retryafter.Parse(resp.Header.Get("Retry-After"), time.Now()); ok {
		f.taskErr, f.retryAfter = worker.RetryAfter(f.err, d), d
	}
	return res, f
}

// mediaType returns a Content-Type that a result can have. One that the masters would reject loses
// its parameters, or is dropped, so that it cannot fail a task that has succeeded.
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

// statusText returns the status with the words of the standard: the server's own may be anything.
func statusText(resp *http.Response) string {
	return strings.TrimSpace(strconv.Itoa(resp.StatusCode) + " " + http.StatusText(resp.StatusCode))
}

// errorDetail returns what a person needs besides the status: the first line of a text.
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
	if line = strings.ToValidUTF8(line[:min(len(line), maxErrorLineBytes)], ""); line == "" {
		return ""
	}
	return ": " + line
}
