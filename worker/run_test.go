package worker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.uber.org/goleak"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/internal/calls/leaderconn/leaderconntest"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestRunsATask(t *testing.T) {
	ms := newFakeMasters(t, 3)
	got := make(chan Task, 1)
	r := startWorker(t, ms, Config{Slots: 3, Queues: []Queue{{Name: "q", Weight: 2}}, Labels: map[string]string{"k": "v"}, TTL: 5 * time.Second, Default: func(ctx context.Context, task *Task) (Result, error) {
		if d, ok := ctx.Deadline(); !ok || !d.Equal(task.Deadline) {
			t.Errorf("deadline %v, want the task's %v", d, task.Deadline)
		}
		got <- *task
		return echoHandler(ctx, task)
	}})
	sv := ms.accept()
	a := sv.attach
	if a.GetWorkerId() != "w1" || len(a.GetBootId()) != 32 || a.GetSlots() != 3 || a.GetLabels()["k"] != "v" ||
		a.GetTtl().AsDuration() != 5*time.Second || len(a.GetQueues()) != 1 || a.GetQueues()[0].GetWeight() != 2 || len(a.GetHeld()) != 0 {
		t.Fatalf("attached with %v", a)
	}
	sv.assign("k", 1)
	if diff := cmp.Diff([]sentReport{{1, VerbComplete, "work", ""}}, sv.collectReports(1)); diff != "" {
		t.Fatal(diff)
	}
	task := <-got
	if left := time.Until(task.Deadline); left > time.Minute || left < 30*time.Second {
		t.Errorf("deadline in %s, want about a minute", left)
	}
	task.Deadline = time.Time{}
	task.SubmitTime = time.Time{}
	task.Payload = nil
	if diff := cmp.Diff(Task{ID: 1, Fence: 101, Attempt: 1, Worker: "w1", Queue: "q", Kind: "k"}, task); diff != "" {
		t.Error(diff)
	}
	sv.sendOutcomes(taskraftv1.Outcome_ACCEPTED, 1)
	r.wantSettled(Settled{Task: 1, Fence: 101, Attempt: 1, Queue: "q", Kind: "k", Verb: VerbComplete, Outcome: taskraftv1.Outcome_ACCEPTED})
	r.stopCleanly(sv)
}

func TestHandlerErrorsBecomeReports(t *testing.T) {
	failed := errors.New("no such mailbox")
	tests := []struct {
		name string
		h    Handler
		want sentReport
	}{
		{"result", echoHandler, sentReport{Verb: VerbComplete, Text: "work"}},
		{"error", func(context.Context, *Task) (Result, error) { return Result{}, failed }, sentReport{Verb: VerbFail, Text: "no such mailbox"}},
		{"permanent", func(context.Context, *Task) (Result, error) { return Result{}, Permanent(failed) }, sentReport{Verb: VerbFail, Text: "no such mailbox", Hints: "permanent"}},
		{"wrapped permanent", func(context.Context, *Task) (Result, error) {
			return Result{}, fmt.Errorf("send: %w", Permanent(failed))
		}, sentReport{Verb: VerbFail, Text: "send: no such mailbox", Hints: "permanent"}},
		{"retry after", func(context.Context, *Task) (Result, error) { return Result{}, RetryAfter(failed, time.Minute) }, sentReport{Verb: VerbFail, Text: "no such mailbox", Hints: "after 1m0s"}},
		{"snooze", func(context.Context, *Task) (Result, error) { return Result{}, Snooze(time.Hour) }, sentReport{Verb: VerbFail, Text: "snoozed for 1h0m0s", Hints: "snooze 1h0m0s"}},
		{"snooze for no time", func(context.Context, *Task) (Result, error) { return Result{}, Snooze(0) }, sentReport{Verb: VerbFail, Text: "snoozed for 0s", Hints: "snooze 1ms"}},
		{"longest of joined snoozes", func(context.Context, *Task) (Result, error) {
			return Result{}, errors.Join(failed, Snooze(time.Second), fmt.Errorf("send: %w", Snooze(time.Hour)), Snooze(time.Minute))
		}, sentReport{Verb: VerbFail, Text: "no such mailbox\nsnoozed for 1s\nsend: snoozed for 1h0m0s\nsnoozed for 1m0s", Hints: "snooze 1h0m0s"}},
		{"longest of joined retries", func(context.Context, *Task) (Result, error) {
			return Result{}, errors.Join(RetryAfter(failed, time.Second), RetryAfter(failed, time.Minute))
		}, sentReport{Verb: VerbFail, Text: "no such mailbox\nno such mailbox", Hints: "after 1m0s"}},
		{"cannot run", func(context.Context, *Task) (Result, error) { return Result{}, CannotRun(failed) }, sentReport{Verb: VerbRelease, Text: "no such mailbox", Hints: "CANNOT_RUN"}},
		{"wrapped cannot run", func(context.Context, *Task) (Result, error) {
			return Result{}, fmt.Errorf("send: %w", CannotRun(failed))
		}, sentReport{Verb: VerbRelease, Text: "send: no such mailbox", Hints: "CANNOT_RUN"}},
		{"permanent beside cannot run", func(context.Context, *Task) (Result, error) { return Result{}, CannotRun(Permanent(failed)) }, sentReport{Verb: VerbFail, Text: "no such mailbox", Hints: "permanent"}},
		{"nil permanent", func(context.Context, *Task) (Result, error) { return Result{}, Permanent(nil) }, sentReport{Verb: VerbFail, Hints: "permanent", Text: "the handler called worker.Permanent with a nil error"}},
		{"bad UTF-8", func(context.Context, *Task) (Result, error) { return Result{}, errors.New("a\xffb") }, sentReport{Verb: VerbFail, Text: "a�b"}},
		{"long error", func(context.Context, *Task) (Result, error) { return Result{}, errors.New(strings.Repeat("é", 9000)) }, sentReport{Verb: VerbFail, Text: strings.Repeat("é", maxErrorBytes/2)}},
		{"too large", func(context.Context, *Task) (Result, error) { return Result{Data: make([]byte, 16<<20+1)}, nil }, sentReport{Verb: VerbFail, Text: "result: got 16777217 bytes, want at most 16777216 (16 MiB): store the data elsewhere, and pass its location", Hints: "permanent"}},
		{"bad content type", func(context.Context, *Task) (Result, error) { return Result{ContentType: "a\n"}, nil }, sentReport{Verb: VerbFail, Text: `content type "a\n" of the result: want at most 128 bytes of printable UTF-8`, Hints: "permanent"}},
		{"goexit", func(context.Context, *Task) (Result, error) { runtime.Goexit(); return Result{}, nil }, sentReport{Verb: VerbFail, Text: "the handler exited its goroutine"}},
		{"no handler", nil, sentReport{Verb: VerbRelease, Text: `no handler for kind "no handler" at worker w1`, Hints: "CANNOT_RUN"}},
	}
	handlers := map[string]Handler{}
	for _, tt := range tests {
		if tt.h != nil {
			handlers[tt.name] = tt.h
		}
	}
	ms := newFakeMasters(t, 1)
	r := startWorker(t, ms, Config{Slots: 1, Handlers: handlers}) // a single slot, which must survive every case
	sv := ms.accept()
	for i, tt := range tests {
		id := uint64(i + 1)
		sv.assign(tt.name, id)
		tt.want.Task = id
		if diff := cmp.Diff([]sentReport{tt.want}, sv.collectReports(1)); diff != "" {
			t.Errorf("%s: %s", tt.name, diff)
		}
		sv.sendOutcomes(taskraftv1.Outcome_ACCEPTED, id)
	}
	r.stopCleanly(sv)
}

// A panic fails the attempt with a trimmed stack trace, and the slot keeps working.
func TestHandlerPanicFailsOnlyItsAttempt(t *testing.T) {
	ms := newFakeMasters(t, 1)
	r := startWorker(t, ms, Config{Slots: 1, Handlers: map[string]Handler{
		"panic": func(context.Context, *Task) (Result, error) { panic("on the disco") },
		"index": func(_ context.Context, task *Task) (Result, error) { return Result{Data: task.Payload[99:]}, nil },
		"ok":    echoHandler,
	}})
	sv := ms.accept()
	sv.assign("panic", 1)
	got := sv.collectReports(1)[0]
	if got.Verb != VerbFail || got.Hints != "" || !strings.HasPrefix(got.Text, "panic: on the disco\n\n") ||
		!strings.Contains(got.Text, "run_test.go") || strings.Contains(got.Text, "debug.Stack") || len(got.Text) > maxErrorBytes {
		t.Fatalf("got %+v, want a failure with a trimmed stack", got)
	}
	sv.assign("index", 2)
	if got := sv.collectReports(1)[0]; got.Verb != VerbFail || !strings.Contains(got.Text, "out of range") {
		t.Fatalf("got %+v", got)
	}
	sv.assign("ok", 3)
	if got := sv.collectReports(1)[0]; got.Verb != VerbComplete {
		t.Fatalf("got %+v after a panic", got)
	}
	sv.sendOutcomes(taskraftv1.Outcome_ACCEPTED, 1, 2, 3)
	r.stopCleanly(sv)
}

// A drain releases the tasks that have not started and lets the others finish. Run then returns
// nil.
func TestDrainReleasesQueuedAndFinishesRunning(t *testing.T) {
	ms := newFakeMasters(t, 1)
	begun, release := make(chan uint64, 4), make(chan struct{})
	r := startWorker(t, ms, Config{Slots: 1, Default: func(ctx context.Context, task *Task) (Result, error) {
		begun <- task.ID
		<-release
		return echoHandler(ctx, task)
	}})
	sv := ms.accept()
	sv.assign("", 1, 2) // more than a master would assign, so that task 2 has to wait
	<-begun
	r.stop()
	draining, all := false, []sentReport(nil)
	for !draining || len(all) == 0 {
		m := sv.recv()
		draining = draining || m.GetDraining()
		all = append(all, reportsIn(m)...)
	}
	if diff := cmp.Diff([]sentReport{{Task: 2, Verb: VerbRelease}}, all); diff != "" {
		t.Fatal(diff)
	}
	sv.assign("", 3) // an assignment that was already in flight
	if diff := cmp.Diff([]sentReport{{Task: 3, Verb: VerbRelease}}, sv.collectReports(1)); diff != "" {
		t.Fatal(diff)
	}
	close(release)
	if diff := cmp.Diff([]sentReport{{1, VerbComplete, "work", ""}}, sv.collectReports(1)); diff != "" {
		t.Fatal(diff)
	}
	sv.sendOutcomes(taskraftv1.Outcome_ACCEPTED, 1, 2, 3)
	sv.awaitGoodbye()
	if err := r.awaitExit(); err != nil {
		t.Fatal(err)
	}
}

// A handler that is still running after DrainTimeout is cancelled, and its task is released without
// using an attempt.
func TestDrainTimeoutReleasesTask(t *testing.T) {
	ms := newFakeMasters(t, 1)
	begun := make(chan error, 1)
	r := startWorker(t, ms, Config{DrainTimeout: 20 * time.Millisecond, Default: func(ctx context.Context, _ *Task) (Result, error) {
		begun <- nil
		<-ctx.Done()
		begun <- context.Cause(ctx)
		return Result{}, errors.New("interrupted")
	}})
	sv := ms.accept()
	sv.assign("", 1)
	<-begun
	r.stop()
	if diff := cmp.Diff([]sentReport{{Task: 1, Verb: VerbRelease}}, sv.collectReports(1)); diff != "" {
		t.Fatal(diff)
	}
	if cause := <-begun; !errors.Is(cause, ErrDraining) {
		t.Fatalf("cause %v", cause)
	}
	sv.sendOutcomes(taskraftv1.Outcome_ACCEPTED, 1)
	sv.awaitGoodbye()
	if err := r.awaitExit(); err != nil {
		t.Fatal(err)
	}
}

// A handler that ignores its cancellation does not block Run, but keeps its task.
func TestDrainKeepsTaskOfRunningHandler(t *testing.T) {
	ms := newFakeMasters(t, 1)
	begun, release := make(chan struct{}), make(chan struct{})
	r := startWorker(t, ms, Config{DrainTimeout: 10 * time.Millisecond, StopGrace: 10 * time.Millisecond, Default: func(context.Context, *Task) (Result, error) {
		close(begun)
		<-release
		return Result{}, nil
	}})
	sv := ms.accept()
	sv.assign("", 1)
	<-begun
	r.stop()
	if err := r.awaitExit(); err != nil {
		t.Fatal(err)
	}
	close(release)
	if diff := cmp.Diff([]sentReport{{Task: 1, Verb: VerbComplete}}, sv.collectReports(1)); diff != "" {
		t.Fatal(diff)
	}
	sv.sendOutcomes(taskraftv1.Outcome_ACCEPTED, 1)
	sv.awaitGoodbye()
}

func TestDrainWithoutAMaster(t *testing.T) {
	ms := newFakeMasters(t, 1)
	ms.Masters[0].Kill()
	r := startWorker(t, ms, Config{Default: echoHandler})
	r.stop()
	if err := r.awaitExit(); err != nil {
		t.Fatal(err)
	}
}

// A workflow that waits for a master to record its step must not outlive its worker (L5).
func TestDrainWithoutAMasterEndsTheRecordingOfSteps(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	ms := newFakeMasters(t, 1)
	earlier := goleak.IgnoreCurrent()
	sizes := map[uint64]int{1: 1, 2: 2 * maxInlineStepBytes}
	begun, release, returned := make(chan struct{}), make(chan struct{}), make(chan error, len(sizes))
	flow := Workflow(func(ctx context.Context, task *Task) (Result, error) {
		_, err := Step(ctx, "work", func(context.Context) ([]byte, error) {
			begun <- struct{}{}
			<-release
			return make([]byte, sizes[task.ID]), nil
		})
		return Result{}, err
	})
	r := startWorker(t, ms, Config{DrainTimeout: time.Millisecond, StopGrace: time.Millisecond, Default: func(ctx context.Context, task *Task) (Result, error) {
		result, err := flow(ctx, task)
		returned <- err
		return result, err
	}})
	ms.accept().assign("", 1, 2)
	for range sizes {
		<-begun
	}
	ms.Masters[0].Kill()
	close(release)
	r.stop()
	if err := r.awaitExit(); err != nil {
		t.Fatal(err)
	}
	for range sizes {
		select {
		case err := <-returned:
			if !errors.Is(err, ErrDraining) {
				t.Errorf("got %v, want ErrDraining", err)
			}
		case <-time.After(testTimeout):
			t.Fatal("a workflow still waits for a master")
		}
	}
	for deadline := time.Now().Add(testTimeout); ; {
		err := goleak.Find(earlier) // waits for a moment
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
}

func TestExitWhenDone(t *testing.T) {
	ms := newFakeMasters(t, 1)
	r := startWorker(t, ms, Config{ExitWhenDone: true, Default: echoHandler})
	sv := ms.accept()
	if !sv.attach.GetExitWhenDone() {
		t.Fatal("did not ask for no_more_tasks")
	}
	sv.assign("", 1)
	sv.collectReports(1)
	sv.send(&taskraftv1.MasterMessage{
		Outcomes:    []*taskraftv1.OutcomeReply{{Task: 1, Fence: 101, Outcome: taskraftv1.Outcome_ACCEPTED}},
		NoMoreTasks: true,
	})
	sv.awaitGoodbye()
	if err := r.awaitExit(); err != nil {
		t.Fatal(err)
	}
}

func TestRunFailsOnFinalRejection(t *testing.T) {
	for _, tt := range []struct {
		name   string
		answer error
	}{
		{"boot replaced", leaderconntest.Status(codes.FailedPrecondition, reason.BootReplaced, nil)},
		{"invalid", leaderconntest.Status(codes.InvalidArgument, reason.InvalidField, nil)},
		{"not a master", status.Error(codes.Unimplemented, "unknown service")},
	} {
		t.Run(tt.name, func(t *testing.T) {
			ms := newFakeMasters(t, 1)
			r := startWorker(t, ms, Config{Default: echoHandler})
			ms.nextStream().breakStream(tt.answer)
			if err := r.awaitExit(); status.Code(errors.Unwrap(err)) != status.Code(tt.answer) {
				t.Fatalf("got %v, want %v", err, tt.answer)
			}
		})
	}
}

// When a newer process takes over the worker id, the running handlers are cancelled with ErrLost.
func TestReplacedProcessStopsItsHandlers(t *testing.T) {
	ms := newFakeMasters(t, 1)
	begun := make(chan error, 1)
	r := startWorker(t, ms, Config{Default: func(ctx context.Context, _ *Task) (Result, error) {
		begun <- nil
		<-ctx.Done()
		begun <- context.Cause(ctx)
		return Result{}, ctx.Err()
	}})
	sv := ms.accept()
	sv.assign("", 1)
	<-begun
	sv.breakStream(leaderconntest.Status(codes.FailedPrecondition, reason.BootReplaced, nil))
	if err := r.awaitExit(); err == nil {
		t.Fatal("Run ended without an error")
	}
	if cause := <-begun; !errors.Is(cause, ErrLost) {
		t.Fatalf("cause %v", cause)
	}
}

// warningCounter is a slog.Handler that counts the records at level warn or above.
type warningCounter struct {
	slog.Handler
	count atomic.Int32
}

func (w *warningCounter) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelWarn }

func (w *warningCounter) Handle(context.Context, slog.Record) error {
	w.count.Add(1)
	return nil
}

// Another process has the worker id until the masters find that it is dead. The worker retries, and
// warns only once.
func TestAttachRetriesWhileIDIsInUse(t *testing.T) {
	ms := newFakeMasters(t, 1)
	var log warningCounter
	r := startWorker(t, ms, Config{Default: echoHandler, Logger: slog.New(&log)})
	for range 3 {
		ms.nextStream().breakStream(leaderconntest.Status(codes.AlreadyExists, reason.WorkerIDInUse, nil))
	}
	r.stopCleanly(ms.accept())
	if n := log.count.Load(); n != 1 {
		t.Errorf("%d warnings, want one", n)
	}
}

func TestRunRejectsInvalidConfig(t *testing.T) {
	ok := Config{Masters: []string{"127.0.0.1:1"}, Default: echoHandler}
	for name, change := range map[string]func(*Config){
		"no handler":      func(c *Config) { c.Default = nil },
		"nil handler":     func(c *Config) { c.Handlers = map[string]Handler{"k": nil} },
		"slots":           func(c *Config) { c.Slots = 5000 },
		"negative slots":  func(c *Config) { c.Slots = -1 },
		"ttl":             func(c *Config) { c.TTL = -1 },
		"weight":          func(c *Config) { c.Queues = []Queue{{Name: "q", Weight: -1}} },
		"result":          func(c *Config) { c.MaxResult = 2 << 20 },
		"label":           func(c *Config) { c.Labels = map[string]string{"a": "\xff"} },
		"no master":       func(c *Config) { c.Masters = nil },
		"bad master":      func(c *Config) { c.Masters = []string{"nowhere"} },
		"negative drain":  func(c *Config) { c.DrainTimeout = -1 },
		"negative grace":  func(c *Config) { c.StopGrace = -1 },
		"negative result": func(c *Config) { c.MaxResult = -1 },
	} {
		t.Run(name, func(t *testing.T) {
			cfg := ok
			change(&cfg)
			if err := Run(t.Context(), cfg); err == nil {
				t.Fatal("accepted")
			}
		})
	}
}

func TestDefaultWorkerID(t *testing.T) {
	for range 2 {
		id := defaultWorkerID("0123456789abcdef")
		if !strings.HasSuffix(id, "-01234567") || strings.ToLower(id) != id || len(id) > 63 {
			t.Fatalf("id %q", id)
		}
	}
}

// The pool runs thousands of short tasks on few goroutines, and as many blocking tasks concurrently
// as it has slots (L6: no slot stays free while a task waits).
func TestPoolUsesEverySlotAndNoMore(t *testing.T) { synctest.Test(t, poolUsesEverySlotAndNoMore) }

func poolUsesEverySlotAndNoMore(t *testing.T) {
	const slots = 50
	var running, most atomic.Int32
	gate := make(chan struct{})
	full := make(chan struct{}, slots)
	tb := newAttemptTable(t.Context(), "w1", slots, func(a *attempt) report {
		n := running.Add(1)
		for {
			m := most.Load()
			if n <= m || most.CompareAndSwap(m, n) {
				break
			}
		}
		if a.task.Kind == "block" {
			full <- struct{}{}
			<-gate
		}
		running.Add(-1)
		return releaseReport(&a.task)
	})
	var fence uint64
	give := func(kind string, n int) {
		m := &taskraftv1.MasterMessage{}
		for range n {
			fence++
			m.Assignments = append(m.Assignments, &taskraftv1.Assignment{Fence: fence, Kind: kind})
		}
		tb.applyMessage(m, nil)
	}
	give("quick", 5000)
	give("block", slots)
	for range slots {
		<-full // all of them at the same time
	}
	give("quick", 100)
	close(gate)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	if !tb.waitUntil(ctx, tb.isIdle) {
		t.Fatal("not everything ran")
	}
	if n := most.Load(); n != slots {
		t.Fatalf("%d at once, want %d", n, slots)
	}
	tb.close(true)
}
