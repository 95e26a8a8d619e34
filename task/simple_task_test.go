package task_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/big"
	"net/http"
	"net/netip"
	"reflect"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

// logRecorder collects log lines at the warn and error levels.
type logRecorder struct {
	mu    sync.Mutex
	lines []string
}

func (l *logRecorder) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, string(line))
	return len(line), nil
}

func (l *logRecorder) logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(l, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

// wantLines fails the test unless exactly n lines contain all the parts.
func (l *logRecorder) wantLines(t *testing.T, n int, parts ...string) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	got := 0
	for _, line := range l.lines {
		matches := true
		for _, part := range parts {
			matches = matches && strings.Contains(line, part)
		}
		if matches {
			got++
		}
	}
	if got != n {
		t.Errorf("%d lines have %q, want %d:\n%s", got, parts, n, strings.Join(l.lines, ""))
	}
}

func connect(t *testing.T, m *tasktest.Master, cfg client.Config) *client.Client {
	t.Helper()
	cfg.Masters = m.Addrs()
	c, err := client.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// awaitRecord polls a task until its record satisfies a condition.
func awaitRecord(t *testing.T, c *client.Client, id uint64, reached func(*taskraftv1.Task) bool) *taskraftv1.Task {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for poll := time.Tick(5 * time.Millisecond); ; <-poll {
		record, err := c.Get(ctx, id)
		if err != nil {
			t.Fatalf("task %d: %v", id, err)
		}
		if reached(record) {
			return record
		}
	}
}

func TestInvalidProgressAndOutputDoNotFailTask(t *testing.T) {
	m := tasktest.Start(t)
	reports := []struct {
		report func(ctx context.Context, message string) error
		want   string
	}{
		{func(ctx context.Context, s string) error { return worker.Progress(ctx, 1.01, s) }, "1 0/0"},
		{func(ctx context.Context, s string) error { return worker.Progress(ctx, -1, s) }, "0 0/0"},
		{func(ctx context.Context, s string) error { return worker.Progress(ctx, math.Inf(1), s) }, "1 0/0"},
		{func(ctx context.Context, s string) error { return worker.Progress(ctx, math.NaN(), s) }, "0 0/0"},
		{func(ctx context.Context, s string) error { return worker.Progress(ctx, math.NaN(), s) }, "0 0/0"},
		{func(ctx context.Context, s string) error { return worker.ProgressOf(ctx, 0, 0, s) }, "0 0/0"},
		{func(ctx context.Context, s string) error { return worker.ProgressOf(ctx, 7, 5, s) }, "1 7/7"},
		{func(ctx context.Context, s string) error { return worker.ProgressOf(ctx, 0, math.MaxUint64, s) }, "0 0/18446744073709551615"},
	}
	var log logRecorder
	finish := make(chan struct{})
	job := task.Define[int, int]("report")
	m.Work(worker.Config{Logger: log.logger(), Handlers: task.Handlers(task.Handle(job, func(ctx context.Context, i int) (int, error) {
		fmt.Fprint(worker.Output(ctx, worker.Channel(i)), "latin-1 \xfc")
		if err := reports[i].report(ctx, "line\nbreak \xfc"+strings.Repeat("日本", 200)); err != nil {
			return 0, err
		}
		select {
		case <-finish:
		case <-ctx.Done():
		}
		return worker.TaskOf(ctx).Attempt, nil
	}))})
	for i, tt := range reports {
		receipt, err := job.Submit(t.Context(), m.Client(), i)
		if err != nil {
			t.Fatal(err)
		}
		for update, err := range m.Client().Follow(t.Context(), receipt.ID) {
			if err != nil || update.Task.GetState() == taskraftv1.TaskState_DEAD {
				t.Fatalf("report %d: %v, %v", i, update.Task, err)
			}
			if p := update.Progress; p != nil {
				if got := fmt.Sprintf("%g %d/%d", p.GetFraction(), p.GetDone(), p.GetTotal()); got != tt.want || !strings.HasPrefix(p.GetMessage(), "line break") {
					t.Errorf("report %d is %s %q, want %s", i, got, p.GetMessage(), tt.want)
				}
				break
			}
		}
		finish <- struct{}{}
		if attempt, err := job.Wait(t.Context(), m.Client(), receipt.ID); attempt != 1 || err != nil {
			t.Errorf("report %d: attempt %d, %v", i, attempt, err)
		}
	}
	log.wantLines(t, 1)
	log.wantLines(t, 1, "progress is NaN")
}

func TestTypicalValuesRoundTrip(t *testing.T) {
	type values struct {
		ID       uint64
		Amount   *big.Int
		Due      time.Time
		Duration time.Duration
		Address  netip.Addr
		ByID     map[int64]string
		Bytes    []byte
		Missing  *string
	}
	m := tasktest.Start(t)
	echo := task.Define[values, values]("echo")
	m.Work(worker.Config{Handlers: task.Handlers(task.Handle(echo, func(_ context.Context, in values) (values, error) { return in, nil }))})
	for _, want := range []values{{}, {
		ID: math.MaxUint64, Amount: new(big.Int).Lsh(big.NewInt(1), 100), Due: time.Date(2028, 2, 29, 0, 0, 0, 1, time.UTC), Duration: -time.Hour,
		Address: netip.IPv6Loopback(), ByID: map[int64]string{-1: "<b>\x00"}, Bytes: make([]byte, 1<<20),
	}} {
		if got, err := echo.Run(t.Context(), m.Client(), want); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("got %.200v, %v", got, err)
		}
	}
}

func TestFailuresAreLogged(t *testing.T) {
	down := errors.New("provider down")
	for _, tt := range []struct {
		name             string
		payload          string
		fail             func() error
		middleware       bool
		warnings, errors int
		cause            string
	}{
		{name: "error", fail: func() error { return down }, warnings: 1, errors: 1, cause: "provider down"},
		{name: "with Log", fail: func() error { return down }, middleware: true, warnings: 2, errors: 1, cause: "provider down"},
		{name: "RetryAfter", fail: func() error { return worker.RetryAfter(down, 0) }, warnings: 1, errors: 1, cause: "provider down"},
		{name: "Permanent", fail: func() error { return worker.Permanent(down) }, errors: 1, cause: "provider down"},
		{name: "panic", fail: func() error { panic(down) }, warnings: 1, errors: 1, cause: "provider down"},
		{name: "Goexit", fail: func() error { runtime.Goexit(); return nil }, warnings: 1, errors: 1, cause: "exited its goroutine"},
		{name: "changed argument", payload: `"text"`, errors: 1, cause: "read the payload"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			m := tasktest.Start(t)
			var log logRecorder
			job := task.Define[int, int]("call")
			cfg := worker.Config{Logger: log.logger(), Handlers: task.Handlers(task.Handle(job, func(context.Context, int) (int, error) { return 0, tt.fail() }))}
			if tt.middleware {
				cfg.Middleware = []worker.Middleware{worker.Log(cfg.Logger)}
			}
			m.Work(cfg)
			submitted := client.Task{Kind: "call", Payload: []byte(tt.payload), MaxAttempts: 2, BackoffBase: time.Millisecond}
			if _, err := m.Client().SubmitAsync(t.Context(), submitted).Result(); !errors.Is(err, client.ErrDead) {
				t.Fatal(err)
			}
			log.wantLines(t, tt.warnings, "level=WARN", tt.cause)
			log.wantLines(t, tt.errors, "level=ERROR", "is DEAD", "kind=call", tt.cause)
		})
	}
}

func TestTimeoutsAreLogged(t *testing.T) {
	const limit = 300 * time.Millisecond
	for _, tt := range []struct {
		name     string
		task     client.Task
		result   error
		warnings int
	}{
		{"deadline", client.Task{Deadline: limit}, context.DeadlineExceeded, 0},
		{"late result", client.Task{Timeout: limit, MaxAttempts: 2}, nil, 1},
		{"late Permanent", client.Task{Timeout: limit, MaxAttempts: 2}, worker.Permanent(errors.New("gone")), 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			m := tasktest.Start(t)
			var log logRecorder
			m.Work(worker.Config{Logger: log.logger(), Default: func(ctx context.Context, running *worker.Task) (worker.Result, error) {
				<-ctx.Done()
				awaitRecord(t, m.Client(), running.ID, func(r *taskraftv1.Task) bool { return r.GetState() != taskraftv1.TaskState_RUNNING })
				return worker.Result{}, tt.result
			}})
			tt.task.BackoffBase = time.Millisecond
			if _, err := m.Client().SubmitAsync(t.Context(), tt.task).Result(); !errors.Is(err, client.ErrDead) {
				t.Fatal(err)
			}
			log.wantLines(t, tt.warnings, "level=WARN", "will be retried")
			log.wantLines(t, 1, "level=ERROR", "is DEAD")
		})
	}
}

func TestWaitsAndCancellationsAreNotLoggedAsFailures(t *testing.T) {
	m := tasktest.Start(t)
	var log logRecorder
	started := make(chan uint64, 1)
	job := task.Define[int, int]("wait", func(t *client.Task) { t.MaxAttempts = 1 })
	m.Work(worker.Config{Logger: log.logger(), Handlers: task.Handlers(task.Workflow(job, func(ctx context.Context, _ int) (int, error) {
		if worker.TaskOf(ctx).Attempt == 1 {
			return 0, worker.Snooze(0)
		}
		if err := worker.Sleep(ctx, "pause", 50*time.Millisecond); err != nil {
			return 0, err
		}
		started <- worker.TaskOf(ctx).ID
		<-ctx.Done()
		return 0, ctx.Err()
	}))})
	if _, err := job.Submit(t.Context(), m.Client(), 0); err != nil {
		t.Fatal(err)
	}
	id := <-started
	if _, _, err := m.Client().Cancel(t.Context(), id, ""); err != nil {
		t.Fatal(err)
	}
	if _, err := job.Wait(t.Context(), m.Client(), id); !errors.Is(err, client.ErrCancelled) {
		t.Fatal(err)
	}
	log.wantLines(t, 0)
}

func TestSnoozeAndRetryAfterSetTheDelay(t *testing.T) {
	const backoff = 5 * time.Minute
	limited := errors.New("429")
	past := time.Now().Add(-time.Hour)
	for i, tt := range []struct {
		err  error
		want time.Duration
	}{
		{worker.SnoozeHeader("120"), 2 * time.Minute},
		{worker.SnoozeHeader(""), 10 * time.Second},
		{worker.SnoozeHeader(past.UTC().Format(http.TimeFormat)), time.Second},
		{worker.Snooze(time.Until(past)), time.Second},
		{worker.RetryAfterHeader(limited, "120"), 2 * time.Minute},
		{worker.RetryAfterHeader(limited, "soon"), backoff},
		{worker.RetryAfterHeader(nil, "120"), 2 * time.Minute},
		{worker.RetryAfterHeader(nil, ""), backoff},
		{worker.RetryAfter(limited, time.Until(past)), time.Second},
	} {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			m := tasktest.Start(t)
			c := m.Client()
			m.Work(worker.Config{Default: func(ctx context.Context, _ *worker.Task) (worker.Result, error) {
				_, err := c.PauseQueue(ctx, "default") // so that no second attempt changes the record
				return worker.Result{}, errors.Join(tt.err, err)
			}})
			receipt, err := c.Submit(t.Context(), client.Task{BackoffBase: backoff})
			if err != nil {
				t.Fatal(err)
			}
			record := awaitRecord(t, c, receipt.ID, func(r *taskraftv1.Task) bool { return len(r.GetEnded()) > 0 })
			got := record.GetEligibleTime().AsTime().Sub(record.GetEnded()[0].GetEndTime().AsTime())
			if (got - tt.want).Abs() > tt.want/5 { // a backoff has jitter
				t.Errorf("%v waits %s, want %s", tt.err, got, tt.want)
			}
		})
	}
}

func TestSnoozeLoopWarnsOnce(t *testing.T) {
	m := tasktest.Start(t)
	var log logRecorder
	m.Work(worker.Config{Logger: log.logger(), Default: func(_ context.Context, t *worker.Task) (worker.Result, error) {
		if t.Attempt < 25 {
			return worker.Result{}, worker.Snooze(0)
		}
		return worker.Result{}, nil
	}})
	if _, err := m.Client().SubmitAsync(t.Context(), client.Task{}).Result(); err != nil {
		t.Fatal(err)
	}
	log.wantLines(t, 1, "keeps snoozing")
}

func TestUnservedQueueWarns(t *testing.T) {
	var log logRecorder
	var producerConfig *struct{ queue string }
	handle := func(kind string, option task.Option) task.Route {
		return task.Handle(task.Define[int, int](kind, option), func(context.Context, int) (int, error) { return 0, nil })
	}
	w := tasktest.Start(t).Work(worker.Config{Logger: log.logger(), Handlers: task.Handlers(
		handle("served", func(*client.Task) {}),
		handle("unserved", func(t *client.Task) { t.Queue = "mail" }),
		handle("unknown", func(t *client.Task) { t.Queue = producerConfig.queue }),
	)})
	if err := w.Stop(); err != nil {
		t.Fatal(err)
	}
	log.wantLines(t, 1, "does not serve")
	log.wantLines(t, 1, "kind=unserved queue=mail")
}

func TestCallTimeoutFailsCallsDuringOutage(t *testing.T) {
	m := tasktest.Start(t)
	c := connect(t, m, client.Config{CallTimeout: 50 * time.Millisecond})
	if err := m.Stop(); err != nil {
		t.Fatal(err)
	}
	ctx := t.Context()
	submit := func() error { _, err := c.Submit(ctx, client.Task{}); return err }
	var calls sync.WaitGroup
	for name, call := range map[string]func() error{
		"submit":       submit,
		"submit 2":     submit, // concurrent submits share a call
		"submit 3":     submit,
		"large submit": func() error { _, err := c.Submit(ctx, client.Task{Payload: make([]byte, 1<<20)}); return err },
		"batch":        func() error { _, err := c.SubmitBatch(ctx, client.Batch{Tasks: make([]client.Task, 1)}); return err },
		"upload":       func() error { _, err := c.Upload(ctx, "q", []byte("x")); return err },
		"get":          func() error { _, err := c.Get(ctx, 1); return err },
		"list":         func() error { _, _, err := c.ListPage(ctx, "", 0, ""); return err },
		"cancel":       func() error { _, _, err := c.Cancel(ctx, 1, ""); return err },
		"archive":      func() error { return c.SetArchive(ctx, day) },
	} {
		calls.Go(func() {
			if err := call(); !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "CallTimeout of 50ms") {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
	calls.Wait()
}

func TestCallTimeoutDoesNotApplyToWaitsOrDeadlines(t *testing.T) {
	m := tasktest.Start(t)
	c := connect(t, m, client.Config{CallTimeout: time.Nanosecond})
	m.Work(worker.Config{Default: func(context.Context, *worker.Task) (worker.Result, error) {
		return worker.Result{Data: make([]byte, 100<<10)}, nil
	}})
	withDeadline, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	receipt, submitErr := c.SubmitBatch(withDeadline, client.Batch{Tasks: make([]client.Task, 1)})
	_, waitErr := c.Wait(t.Context(), receipt.First)
	_, batchErr := c.WaitBatch(t.Context(), receipt.ID)
	_, asyncErr := c.SubmitAsync(t.Context(), client.Task{}).Result()
	if err := errors.Join(submitErr, waitErr, batchErr, asyncErr); err != nil {
		t.Error(err)
	}
}
