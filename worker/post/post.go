package post

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"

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
	// MaxResult is the size in bytes of the largest response that is kept as a result, up to 16 MiB.
	// That is the default, or 64 KiB without worker.HasLargeValues. A task with a larger response still succeeds.
	MaxResult int
	// Logger receives a warning while the endpoint accepts no task. The default is slog.Default().
	Logger *slog.Logger
}

// smallResult is the size of a result that every cluster takes by default.
const smallResult = 64 << 10

// target is where one handler sends its tasks.
type target struct {
	url     *url.URL
	keys    [][]byte
	most    int // bytes of a result
	route   http.RoundTripper
	health  health
	crashes crashes
	log     *slog.Logger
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
	t := &target{url: u, most: cfg.MaxResult, route: newTransport(), log: cmp.Or(cfg.Logger, slog.Default())}
	if cfg.SignKeyFile != "" {
		if t.keys, err = readKeys(cfg.SignKeyFile); err != nil {
			return nil, fmt.Errorf("read the signing keys: %w", err)
		}
	}
	return t.handle, nil
}

// ParseURL parses and validates a webhook URL.
func ParseURL(text string) (*url.URL, error) {
	u, err := url.Parse(text)
	if e, ok := errors.AsType[*url.Error](err); ok {
		err = e.Err // without the text, which may have a password
	}
	if err != nil {
		return nil, fmt.Errorf("not a URL: %w", err)
	}
	if u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" || u.Fragment != "" {
		return nil, errors.New("want http://HOST:PORT/PATH or https://…")
	}
	return u, nil
}

// handle sends one task and waits for the answer.
func (p *target) handle(ctx context.Context, t *worker.Task) (worker.Result, error) {
	req, err := p.request(ctx, t)
	if err != nil {
		return worker.Result{}, worker.Permanent(err)
	}
	began, done, err := p.admit(ctx, t.ID)
	if err != nil {
		return worker.Result{}, err
	}
	defer done()
	exchange, end := context.WithCancel(ctx)
	defer end()
	resp, connected, err := p.send(req.WithContext(exchange))
	if err != nil {
		err = p.unanswered(ctx, err)
		switch {
		case ctx.Err() != nil:
			return worker.Result{}, err
		case !connected: // no task could be done now, and this one was not begun
			return worker.Result{}, worker.Outage(err)
		}
		return worker.Result{}, p.blame(ctx, t.ID, began, failure{err: err, verdict: err})
	}
	res, f := p.read(ctx, resp, end)
	_ = resp.Body.Close() // it has nothing to flush
	if f == nil {
		p.health.succeeded(t.ID, began.at)
		p.crashes.forget(t.ID)
		return res, nil
	}
	return res, p.blame(ctx, t.ID, began, *f)
}

// unanswered says why no answer came.
func (p *target) unanswered(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil {
		err = cause
	}
	return p.named(err)
}

// named says where an error comes from.
func (p *target) named(err error) error {
	return fmt.Errorf("POST %s: %w", public(p.url), err)
}

// public returns a URL as the readers of a task may see it: without credentials and query.
func public(u *url.URL) string {
	return (&url.URL{Scheme: u.Scheme, Host: u.Host, Path: u.Path, RawPath: u.RawPath}).String()
}
