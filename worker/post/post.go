package post

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"time"

	"github.com/taskraft/taskraft/internal/calls/handlerinfo"
	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/worker"
)

// Config configures webhook delivery.
type Config struct {
	// URL is the http or https endpoint that receives all tasks. It can contain credentials and a
	// query, which never appear in logs or errors.
	URL string
	// SignKeyFile is the path of a file with signing keys, one per line, as WriteKey writes them.
	// Requests are signed with every key, so that the application can rotate keys. If it is empty,
	// requests are not signed.
	SignKeyFile string
	// MaxResult is the size in bytes of the largest response that is kept as a result, up to 16
	// MiB. The default is 16 MiB, or 64 KiB if worker.HasLargeValues is false. A task with a larger
	// response still succeeds, with a note as its result.
	MaxResult int
	// Hold is [HoldQueue], [HoldKey] or empty. If it is set, the status 429, or 503 with the header
	// Retry-After, uses no attempt and holds back other tasks until that time. The hold lasts at
	// least a second, and 10 s without the header.
	Hold HoldScope
	// Logger receives a warning while the endpoint accepts no task. The default is slog.Default().
	Logger *slog.Logger
}

// HoldScope says which tasks wait while the endpoint is over its rate limit.
type HoldScope string

// The values of Config.Hold.
const (
	HoldQueue HoldScope = "queue" // all tasks of the queue, as with [worker.HoldQueue]
	HoldKey   HoldScope = "key"   // the tasks with the same concurrency key, as with [worker.HoldKey]
)

var holdFunctions = map[HoldScope]func(time.Duration) error{HoldQueue: worker.HoldQueue, HoldKey: worker.HoldKey}

// maxInlineResultBytes is the result size that every cluster accepts by default.
const maxInlineResultBytes = 64 << 10

// defaultTimeout limits a request if neither its task nor the task's queue has a timeout. It is
// shorter than the default for handlers, because a request that takes this long has probably hung.
const defaultTimeout = 5 * time.Minute

// endpoint is the webhook URL to which one handler sends its tasks, with the handler's state.
type endpoint struct {
	url       *url.URL
	keys      [][]byte
	maxResult int                       // in bytes; 0 means the default
	hold      func(time.Duration) error // nil unless responses can hold other tasks
	transport http.RoundTripper
	health    endpointHealth
	crashes   crashDetector
	log       *slog.Logger
}

// Handler returns a handler that POSTs tasks to cfg.URL. It returns an error if cfg is invalid.
func Handler(cfg Config) (worker.Handler, error) {
	u, err := ParseURL(cfg.URL)
	if err != nil {
		return nil, err
	}
	if cfg.MaxResult < 0 || cfg.MaxResult > blobref.MaxSize {
		return nil, fmt.Errorf("max result: got %d bytes, want 1 to %d", cfg.MaxResult, blobref.MaxSize)
	}
	hold := holdFunctions[cfg.Hold]
	if hold == nil && cfg.Hold != "" {
		return nil, fmt.Errorf("hold: got %q, want %q or %q", cfg.Hold, HoldQueue, HoldKey)
	}
	ep := &endpoint{url: u, maxResult: cfg.MaxResult, hold: hold, transport: newTransport(), log: cmp.Or(cfg.Logger, slog.Default())}
	if cfg.SignKeyFile != "" {
		if ep.keys, err = readKeys(cfg.SignKeyFile); err != nil {
			return nil, fmt.Errorf("read the signing keys: %w", err)
		}
	}
	return ep.handle, nil
}

// ParseURL parses and validates a webhook URL.
func ParseURL(text string) (*url.URL, error) {
	u, err := url.Parse(text)
	if err != nil { // the parser's error can quote a part of the password
		return nil, errors.New("not a URL: percent-encode special characters in its password and path")
	}
	if (u.Scheme != "http" && u.Scheme != "https") || u.Hostname() == "" || u.Fragment != "" {
		return nil, errors.New("want http://HOST:PORT/PATH or https://…")
	}
	return u, nil
}

// handle sends one task and waits for the response.
func (ep *endpoint) handle(ctx context.Context, t *worker.Task) (worker.Result, error) {
	if handlerinfo.HasDefaultTimeout(ctx) {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, defaultTimeout, worker.ErrTimedOut)
		defer cancel()
	}
	req, err := ep.newRequest(ctx, t)
	if err != nil {
		return worker.Result{}, worker.Permanent(err)
	}
	start, done, err := ep.beginRequest(ctx, t.ID)
	if err != nil {
		return worker.Result{}, err
	}
	defer done()
	reqCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	resp, connected, err := ep.send(req.WithContext(reqCtx))
	if err != nil {
		err = ep.noResponseError(ctx, err)
		switch {
		case ctx.Err() != nil:
			return worker.Result{}, err
		// The endpoint cannot be reached, so the task was not sent and cannot be the cause.
		case !connected:
			return worker.Result{}, worker.Outage(err)
		}
		return worker.Result{}, ep.classifyFailure(ctx, t.ID, start, requestFailure{err: err, taskErr: err})
	}
	res, f := ep.readResponse(ctx, resp, cancel)
	_ = resp.Body.Close() // it has nothing to flush
	if f == nil {
		ep.health.recordSuccess(t.ID, start.time)
		ep.crashes.forget(t.ID)
		return res, nil
	}
	if ep.hold != nil && f.holdFor > 0 {
		return res, snoozeWithCause{f.err, ep.hold(f.holdFor)}
	}
	return res, ep.classifyFailure(ctx, t.ID, start, *f)
}

// noResponseError returns the error for a request without a complete response. If ctx is done, its
// cause replaces err.
func (ep *endpoint) noResponseError(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil {
		err = cause
	}
	return ep.wrapError(err)
}

// wrapError prefixes err with the method and the redacted URL.
func (ep *endpoint) wrapError(err error) error {
	return fmt.Errorf("POST %s: %w", redactURL(ep.url), err)
}

// redactURL returns u without credentials and query, so that readers of a task may see it.
func redactURL(u *url.URL) string {
	return (&url.URL{Scheme: u.Scheme, Host: u.Host, Path: u.Path, RawPath: u.RawPath}).String()
}
