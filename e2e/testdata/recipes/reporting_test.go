package myapp

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

// act ends an attempt in the way that its task's kind names.
func act(ctx context.Context, t *worker.Task) (res worker.Result, err error) {
	switch t.Kind {
	case "recovers":
		if t.Attempt == 1 {
			err = errors.New("once")
		}
	case "snoozes":
		if t.Attempt == 1 {
			err = worker.Snooze(0)
		}
	case "fails":
		err = errors.New("out of stock")
	case "permanent":
		err = worker.Permanent(errors.New("no such account"))
	case "panics":
		panic("a bug")
	case "too_large":
		res.Data = make([]byte, 17<<20)
	case "overruns", "cancelled":
		_ = worker.Progress(ctx, 0.5, "")
		<-ctx.Done()
		err = context.Cause(ctx)
	}
	return res, err
}

func TestSentry(t *testing.T) {
	ctx := t.Context()
	events := make(chan string, 100)
	sentry := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var event struct {
			Tags        map[string]string
			Fingerprint []string
			Contexts    struct{ Taskraft struct{ Task, Attempt int } }
			Exception   []struct{ Value string }
		}
		envelope := bytes.Split(must(io.ReadAll(r.Body)), []byte("\n"))
		if !bytes.Contains(envelope[1], []byte(`"type":"event"`)) {
			return
		}
		expect(t, "decode an event", json.Unmarshal(envelope[2], &event), nil)
		kind, message := event.Tags["taskraft.kind"], event.Exception[len(event.Exception)-1].Value
		expect(t, "queue", event.Tags["taskraft.queue"], "default")
		expect(t, "the fingerprint has the kind", slices.Contains(event.Fingerprint, kind), true)
		expect(t, "the error of "+kind+" has a stack trace", strings.Contains(message, "reporting_test.go"), kind == "panics")
		events <- fmt.Sprint(event.Contexts.Taskraft, kind)
	}))
	defer sentry.Close()
	t.Setenv("SENTRY_DSN", strings.Replace(sentry.URL, "//", "//key@", 1)+"/1")

	m := tasktest.Start(t)
	c := m.Client()
	submit := func(kind string, attempts int, timeout time.Duration) uint64 {
		quick := time.Millisecond
		return must(c.Submit(ctx, client.Task{Kind: kind, MaxAttempts: attempts, Timeout: timeout, BackoffBase: quick, BackoffMax: quick})).ID
	}
	ids := []uint64{
		submit("fails", 2, 0), submit("permanent", 2, 0), submit("panics", 2, 0), submit("too_large", 2, 0),
		submit("overruns", 2, 200*time.Millisecond), submit("recovers", 2, 0), submit("snoozes", 1, 0),
	}
	cancelled := submit("cancelled", 1, 0)

	running, stop := context.WithCancel(ctx)
	exited := make(chan error, 1)
	go func() { exited <- RunWithSentry(running, worker.Config{Masters: m.Addrs(), Slots: 8, Default: act}) }()
	until(t, "the handler runs", func() bool { return must(c.Get(ctx, cancelled)).GetProgress() != nil })
	_, _, err := c.Cancel(ctx, cancelled, "")
	expect(t, "cancel", err, nil)
	for _, id := range append(ids, cancelled) {
		must(c.Wait(ctx, id))
	}
	stop()
	expect(t, "the worker's result", <-exited, nil)

	var got []string
	for len(events) > 0 {
		got = append(got, <-events)
	}
	slices.Sort(got)
	expect(t, "events, as {task attempt}kind", strings.Join(got, " "), "{1 2}fails {2 1}permanent {3 2}panics {4 1}too_large {5 2}overruns")
}
