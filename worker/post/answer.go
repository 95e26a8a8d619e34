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
	keptBytes = 4 << 10
	keptTime  = 2 * time.Second
	lineBytes = 200 // of it in the error
)

// again are the statuses below 500 after which the same request may succeed.
var again = []int{http.StatusRequestTimeout, http.StatusTooEarly, http.StatusTooManyRequests}

// failure is a request that did not succeed.
type failure struct {
	status  int           // 0: the connection broke before a response
	err     error         // what happened
	verdict error         // the same, marked with what it means if the task is to blame
	after   time.Duration // from Retry-After; 0 if there was none
}

// read makes a result of an answer. end ends the request.
func (p *target) read(ctx context.Context, resp *http.Response, end func()) (worker.Result, *failure) {
	res := worker.Result{ContentType: mediaType(resp.Header.Get("Content-Type"))}
	f := &failure{status: resp.StatusCode}
	if resp.StatusCode/100 == 2 {
		// Closing a body that was not read to its end closes the connection: the rest is never fetched.
		var err error
		most := cmp.Or(p.most, blobref.MaxSize)
		res.Data, err = io.ReadAll(io.LimitReader(resp.Body, int64(most)+1))
		if p.most == 0 && len(res.Data) > smallResult && !worker.HasLargeValues(ctx) {
			most = smallResult
		}
		switch {
		case len(res.Data) > most: // the work is done, and a part of the body would pass for all of it
			note := fmt.Appendf(nil, "%s: the response is larger than %d bytes, and was not kept", statusOf(resp), most)
			return worker.Result{Data: note[:min(len(note), most)], ContentType: "text/plain"}, nil
		case err != nil:
			f.verdict = p.unanswered(ctx, fmt.Errorf("read the response: %w", err))
			return worker.Result{}, f
		}
		return res, nil
	}
	timer := time.AfterFunc(keptTime, end)
	defer timer.Stop()
	res.Data, _ = io.ReadAll(io.LimitReader(resp.Body, keptBytes))
	f.err = p.named(errors.New(statusOf(resp) + explained(resp, res)))
	f.verdict = f.err
	if resp.StatusCode < 500 && !slices.Contains(again, resp.StatusCode) {
		f.verdict = worker.Permanent(f.err)
	} else if d, ok := retryafter.Parse(resp.Header.Get("Retry-After"), time.Now()); ok {
		f.verdict, f.after = worker.RetryAfter(f.err, d), d
	}
	return res, f
}

// mediaType returns a Content-Type that a result can have. One that the masters would reject loses
// its parameters, or is dropped, so that it cannot fail a task that has succeeded.
func mediaType(header string) string {
	const longest = 128
	base, _, _ := strings.Cut(header, ";")
	for _, text := range []string{header, strings.TrimSpace(base)} {
		if len(text) <= longest && utf8.ValidString(text) && !strings.ContainsFunc(text, unicode.IsControl) {
			return text
		}
	}
	return ""
}

// statusOf returns the status with the words of the standard: the server's own may be anything.
func statusOf(resp *http.Response) string {
	return strings.TrimSpace(strconv.Itoa(resp.StatusCode) + " " + http.StatusText(resp.StatusCode))
}

// explained returns what a person needs besides the status: the first line of a text.
func explained(resp *http.Response, res worker.Result) string {
	if resp.StatusCode/100 == 3 {
		const advice = " (redirects are not followed: configure the final URL)"
		if to, err := resp.Location(); err == nil {
			return fmt.Sprintf("%s: %.*s", advice, lineBytes, public(to))
		}
		return advice
	}
	if strings.Contains(cmp.Or(res.ContentType, http.DetectContentType(res.Data)), "html") {
		return ""
	}
	line, _, _ := strings.Cut(strings.TrimSpace(string(res.Data)), "\n")
	if line = strings.ToValidUTF8(line[:min(len(line), lineBytes)], ""); line == "" {
		return ""
	}
	return ": " + line
}
