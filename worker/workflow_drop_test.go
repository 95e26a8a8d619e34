package worker_test

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptrace"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

// dropScenario records the effects of one task of a hand-written workflow.
type dropScenario struct {
	c    *client.Client
	runs atomic.Int32

	mu      sync.Mutex
	effects []string
}

// step runs a step that records its name as an effect, and sends the task a signal of the same
// name.
func (s *dropScenario) step(ctx context.Context, name string) error {
	_, err := worker.Step(ctx, name, func(ctx context.Context) (int, error) {
		s.mu.Lock()
		s.effects = append(s.effects, name)
		s.mu.Unlock()
		return 0, s.c.Signal(ctx, worker.TaskOf(ctx).ID, name, 1)
	})
	return err
}

// askAfterIO simulates I/O by using ctx as a network client does, and then runs the step "ask"
// unless ctx is cancelled.
func (s *dropScenario) askAfterIO(ctx context.Context) {
	_ = httptrace.ContextClientTrace(ctx)
	select {
	case <-time.After(100 * time.Millisecond):
		_ = s.step(ctx, "ask")
	case <-ctx.Done():
	}
}

func (s *dropScenario) refundOnError(ctx context.Context, err *error) {
	if *err != nil {
		_ = s.step(ctx, "refund")
	}
}

func awaitSignal(ctx context.Context, signal string) error {
	_, err := worker.WaitSignal[int](ctx, signal, 0)
	return err
}

func shortSleep(ctx context.Context, name string) error {
	return worker.Sleep(ctx, name, 150*time.Millisecond)
}

func failingCharge(ctx context.Context) error {
	_, err := worker.StepWith(ctx, "charge", worker.StepPolicy{MaxAttempts: 1}, func(context.Context) (int, error) { return 0, errors.New("declined") })
	return err
}

var droppedHandlerCases = map[string]struct {
	handler func(context.Context, *dropScenario) error
	effects string
	failure string // a substring of the task's expected error
	level   uint32 // the minimum feature level
}{
	"a deferred refund": {handler: func(ctx context.Context, s *dropScenario) (err error) {
		defer s.refundOnError(ctx, &err)
		return shortSleep(ctx, "a")
	}},
	"a deferred refund around a backoff": {handler: func(ctx context.Context, s *dropScenario) (err error) {
		defer s.refundOnError(ctx, &err)
		_, err = worker.StepWith(ctx, "a", worker.StepPolicy{BackoffBase: time.Millisecond}, func(context.Context) (int, error) {
			if s.runs.Add(1) == 1 {
				return 0, errors.New("reset")
			}
			return 0, nil
		})
		return err
	}},
	"a deferred refund around an errgroup": {handler: func(ctx context.Context, s *dropScenario) (err error) {
		defer s.refundOnError(ctx, &err)
		var g errgroup.Group
		g.Go(func() error { return shortSleep(ctx, "a") })
		return g.Wait()
	}},
	"a refund for a failure beside a wait": {effects: "refund", failure: "declined", handler: func(ctx context.Context, s *dropScenario) (err error) {
		defer s.refundOnError(ctx, &err)
		var g errgroup.Group
		g.Go(func() error { return failingCharge(ctx) })
		g.Go(func() error { return awaitSignal(ctx, "never") })
		return g.Wait()
	}},
	"a replaced error in a saga": {handler: func(ctx context.Context, s *dropScenario) (err error) {
		ctx, saga := worker.NewSaga(ctx, "order")
		defer func() { err = saga.Finish(err) }()
		saga.OnFailure("undo", func(ctx context.Context) error { return s.step(ctx, "refund") })
		if shortSleep(ctx, "a") != nil {
			return worker.Permanent(errors.New("no answer"))
		}
		return nil
	}},
	"a panic": {handler: func(ctx context.Context, _ *dropScenario) error {
		if err := shortSleep(ctx, "a"); err != nil {
			panic("no answer")
		}
		return nil
	}},
	"a deferred Cancel": {handler: func(ctx context.Context, _ *dropScenario) error {
		f := child.Start(ctx, "a", 1)
		defer f.Cancel()
		_, err := f.Get(ctx)
		return err
	}},
	"a limit": {effects: "a,a done,b,b done", handler: func(ctx context.Context, s *dropScenario) error {
		g, ctx := errgroup.WithContext(ctx)
		g.SetLimit(1)
		for _, name := range []string{"a", "b"} {
			g.Go(func() error { return errors.Join(s.step(ctx, name), shortSleep(ctx, name), s.step(ctx, name+" done")) })
		}
		return g.Wait()
	}},
	"a handler that knows ErrParked": {effects: "ask", handler: func(ctx context.Context, s *dropScenario) error {
		if err := awaitSignal(ctx, "never"); !errors.Is(err, worker.ErrParked) {
			return err
		}
		return s.step(ctx, "ask")
	}},
	"a wait in the background": {effects: "work", handler: func(ctx context.Context, s *dropScenario) error {
		go func() { _ = awaitSignal(ctx, "never") }()
		<-time.After(100 * time.Millisecond)
		return s.step(ctx, "work")
	}},
	"slow work beside a wait": {effects: "ask", handler: func(ctx context.Context, s *dropScenario) error {
		var g errgroup.Group
		g.Go(func() error { return awaitSignal(ctx, "ask") })
		g.Go(func() error { <-time.After(100 * time.Millisecond); return s.step(ctx, "ask") })
		return g.Wait()
	}},
	"slow work that an errgroup cancels": {effects: "ask", level: 6, handler: func(ctx context.Context, s *dropScenario) error {
		g, ctx := errgroup.WithContext(ctx)
		g.Go(func() error { return awaitSignal(ctx, "ask") })
		g.Go(func() error {
			select {
			case <-time.After(100 * time.Millisecond):
				return s.step(ctx, "ask")
			case <-ctx.Done():
				return ctx.Err()
			}
		})
		return g.Wait()
	}},
	"slow work under a timeout": {effects: "ask", handler: func(ctx context.Context, s *dropScenario) error {
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		var g errgroup.Group
		g.Go(func() error { return awaitSignal(ctx, "ask") })
		g.Go(func() error { <-time.After(1200 * time.Millisecond); return s.step(context.WithoutCancel(ctx), "ask") })
		return g.Wait()
	}},
	"a feeder that returns the error of its context": {handler: func(ctx context.Context, _ *dropScenario) error {
		g, ctx := errgroup.WithContext(ctx)
		done := make(chan bool, 1)
		g.Go(func() error {
			err := shortSleep(ctx, "a")
			if err == nil {
				done <- true
			}
			return err
		})
		select {
		case <-done:
			return g.Wait()
		case <-ctx.Done():
			return ctx.Err()
		}
	}},
	"an errgroup that is left behind": {effects: "ask", level: 6, handler: func(ctx context.Context, s *dropScenario) error {
		g, ctx := errgroup.WithContext(ctx)
		g.Go(func() error {
			select {
			case <-time.After(100 * time.Millisecond):
				return s.step(ctx, "ask")
			case <-ctx.Done():
				return ctx.Err()
			}
		})
		if err := awaitSignal(ctx, "ask"); err != nil {
			return err
		}
		return g.Wait()
	}},
	"I/O in a goroutine that is not joined": {effects: "ask", level: 6, handler: func(ctx context.Context, s *dropScenario) error {
		go s.askAfterIO(ctx)
		return awaitSignal(ctx, "ask")
	}},
	"such I/O under a context of the handler's own": {effects: "ask", level: 6, handler: func(ctx context.Context, s *dropScenario) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		go s.askAfterIO(ctx)
		return awaitSignal(ctx, "ask")
	}},
	"such I/O that begins after the suspension": {effects: "ask", level: 6, handler: func(ctx context.Context, s *dropScenario) error {
		time.AfterFunc(100*time.Millisecond, func() { s.askAfterIO(ctx) })
		return awaitSignal(ctx, "ask")
	}},
	"slow work that outlives the handler": {effects: "ask", level: 6, handler: func(ctx context.Context, s *dropScenario) error {
		time.AfterFunc(100*time.Millisecond, func() { _ = s.step(ctx, "ask") })
		return awaitSignal(ctx, "ask")
	}},
}

func fakeFeatureLevel(level uint32) []grpc.DialOption {
	return []grpc.DialOption{grpc.WithChainUnaryInterceptor(func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, call grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		err := call(ctx, method, req, reply, cc, opts...)
		if status, ok := reply.(*taskraftv1.GetStatusResponse); ok {
			status.FeatureLevel = level
		}
		return err
	})}
}

func TestDroppedHandlers(t *testing.T) {
	t.Parallel()
	m := tasktest.Start(t)
	m.Work(worker.Config{Handlers: task.Handlers(doubleChildRoute)})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var all sync.WaitGroup
	workers := 0
	for _, mode := range []struct {
		level   uint32
		maxKept int
		long    bool
	}{{6, 10, false}, {6, 10, true}, {6, -1, false}, {5, 10, false}, {5, 10, true}, {4, 10, false}} {
		for name, c := range droppedHandlerCases {
			if c.level > mode.level {
				continue
			}
			workers++
			s, queue := &dropScenario{c: m.Client()}, fmt.Sprint("q", workers)
			m.Work(worker.Config{
				MaxKept: mode.maxKept, DialOptions: fakeFeatureLevel(mode.level), Queues: []worker.Queue{{Name: queue}},
				Handlers: task.Handlers(task.Handle(flow, func(ctx context.Context, _ int) (string, error) {
					if mode.long {
						if err := lengthenHistory(ctx); err != nil {
							return "", err
						}
					}
					return "", c.handler(ctx, s)
				})),
			})
			all.Go(func() {
				_, err := flow.Run(ctx, m.Client(), 0, func(t *client.Task) { t.Queue, t.MaxAttempts = queue, 1 })
				s.mu.Lock()
				defer s.mu.Unlock()
				if got := strings.Join(s.effects, ","); got != c.effects || (err != nil) != (c.failure != "") || !strings.Contains(fmt.Sprint(err), c.failure) {
					t.Errorf("%s, %+v: got %q and %v, want %q and %q", name, mode, got, err, c.effects, c.failure)
				}
			})
		}
	}
	all.Wait()
}

func TestOneSecondRunUnderATimeout(t *testing.T) {
	t.Parallel()
	m := tasktest.Start(t)
	m.Work(worker.Config{
		MaxKept: 10, Middleware: []worker.Middleware{worker.Timeout(time.Second)},
		Handlers: task.Handlers(task.Handle(flow, func(ctx context.Context, _ int) (string, error) {
			g, ctx := errgroup.WithContext(ctx)
			g.Go(func() error { return worker.Sleep(ctx, "nap", 3*time.Second) })
			err := g.Wait()
			return fmt.Sprint(worker.TaskOf(ctx).Attempt <= 4), err // one more if a report is late
		})),
	})
	if got, err := flow.Run(t.Context(), m.Client(), 0); got != "true" {
		t.Errorf("the task has woken again and again: %v", err)
	}
}

func TestNoSecondRunForTheGoroutinesOfAStep(t *testing.T) {
	t.Parallel()
	got := runFlow(t, func(ctx context.Context, _ int) (string, error) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		_, _ = worker.Step(ctx, "fetch", func(ctx context.Context) (int, error) {
			var g sync.WaitGroup
			g.Go(func() { _ = httptrace.ContextClientTrace(ctx) })
			g.Wait()
			return 0, nil
		})
		err := worker.Sleep(ctx, "nap", time.Second)
		return fmt.Sprint(worker.TaskOf(ctx).Attempt), err
	})
	if !strings.HasPrefix(got, "2 ") {
		t.Errorf("want 2 attempts, got %s", got)
	}
}

func TestRerunGetsFullTimeout(t *testing.T) {
	t.Parallel()
	for _, maxKept := range []int{10, -1} {
		t.Run(fmt.Sprint(maxKept), func(t *testing.T) { testSlowRerun(t, maxKept) })
	}
}

func testSlowRerun(t *testing.T, maxKept int) {
	t.Parallel()
	m := tasktest.Start(t)
	s := &dropScenario{c: m.Client()}
	m.Work(worker.Config{MaxKept: maxKept, Handlers: task.Handlers(task.Handle(flow, func(ctx context.Context, _ int) (string, error) {
		var g errgroup.Group
		g.Go(func() error { return awaitSignal(ctx, "ask") })
		g.Go(func() error { <-time.After(1600 * time.Millisecond); return s.step(ctx, "ask") })
		return "", g.Wait()
	}))})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := flow.Run(ctx, m.Client(), 0, func(t *client.Task) { t.Timeout = 3 * time.Second }); err != nil {
		t.Error(err)
	}
}

// A kept handler must eventually be replayed, so that a token that it fetched before its waits does
// not age without limit.
func TestSecondRunIsEventuallyReplayed(t *testing.T) {
	worker.ShortenRerunLifetime(t)
	m := tasktest.Start(t)
	m.Work(worker.Config{MaxKept: 1, Handlers: task.Handlers(task.Handle(flow, func(ctx context.Context, _ int) (string, error) {
		began := worker.TaskOf(ctx).Attempt
		var background sync.WaitGroup
		background.Go(func() { _ = httptrace.ContextClientTrace(ctx) }) // this causes a second run
		background.Wait()
		if err := worker.Sleep(ctx, "beyond the second run", 1500*time.Millisecond); err != nil {
			return "", err
		}
		err := worker.Sleep(ctx, "next", 0)
		return fmt.Sprint(worker.TaskOf(ctx).Attempt - began), err
	}))})
	if got, err := flow.Run(t.Context(), m.Client(), 0); got != "0" || err != nil {
		t.Errorf("the last run of the handler began %s attempts ago (%v), want a replay", got, err)
	}
}

// runFlow runs handler as a workflow, and returns its result and error, followed by its output.
func runFlow(t *testing.T, handler func(context.Context, int) (string, error)) string {
	m := tasktest.Start(t)
	m.Work(worker.Config{Handlers: task.Handlers(doubleChildRoute, task.Handle(flow, handler))})
	r, err := flow.Submit(t.Context(), m.Client(), 0, func(t *client.Task) { t.CompleteOutput = true })
	if err != nil {
		t.Fatal(err)
	}
	var text strings.Builder
	got, err := flow.Wait(t.Context(), m.Client(), r.ID)
	fmt.Fprintln(&text, got, err)
	for page, err := range m.Client().ReadOutput(t.Context(), r.ID, client.OutputSelector{}) {
		if err != nil {
			t.Fatal(err)
		}
		for _, o := range page.Output {
			text.Write(o.Data)
		}
	}
	return text.String()
}

func TestReplayWaitsForEarlierResults(t *testing.T) {
	got := runFlow(t, func(ctx context.Context, _ int) (string, error) {
		var askedForFirst atomic.Bool
		step := func(name string) { _, _ = worker.Step(ctx, name, func(context.Context) (int, error) { return 0, nil }) }
		if worker.TaskOf(ctx).Attempt == 1 {
			step("first")
			step("second")
			return "", worker.Sleep(ctx, "nap", 0)
		}
		inOrder := make(chan bool)
		go func() { step("second"); inOrder <- askedForFirst.Load() }()
		<-time.After(5 * time.Millisecond)
		askedForFirst.Store(true)
		step("first")
		return fmt.Sprint(<-inOrder), nil
	})
	if !strings.HasPrefix(got, "true") {
		t.Errorf("the second result came before the first: %s", got)
	}
}

func TestWarningsAboutCalls(t *testing.T) {
	pay := func(ctx context.Context, invoices ...int) (_ string, err error) {
		for i := 0; i < len(invoices) && err == nil; i++ {
			_, err = child.Call(ctx, fmt.Sprint("pay ", i), invoices[i])
		}
		return "paid", err
	}
	for want, handler := range map[string]func(context.Context, int) (string, error){
		`DEAD: this replay passes call "pay 1" the input that is recorded for call "pay 0"`: func(ctx context.Context, _ int) (string, error) {
			invoices := []int{1, 2}
			if worker.TaskOf(ctx).Attempt > 1 {
				slices.Reverse(invoices)
			}
			return pay(ctx, invoices...)
		},
		"paid <nil>\ncall \"pay 0\" has another input": func(ctx context.Context, _ int) (string, error) {
			now := worker.TaskOf(ctx).Attempt
			return pay(ctx, now, now, now)
		},
		"cannot be suspended until its handler returns": func(ctx context.Context, _ int) (string, error) {
			var g errgroup.Group
			g.Go(func() error { return worker.Sleep(ctx, "nap", 0) })
			err := g.Wait()
			if err != nil {
				<-time.After(time.Second)
			}
			return "", err
		},
		`never start: ["forgotten"]`: func(ctx context.Context, _ int) (string, error) {
			child.Start(ctx, "forgotten", 1)
			child.Start(ctx, "cancelled", 1).Cancel()
			return "", nil
		},
		`the deadline of a context does not end the wait "never"`: func(ctx context.Context, _ int) (string, error) {
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			return fmt.Sprint(errors.Is(awaitSignal(ctx, "never"), worker.ErrParked)), nil
		},
	} {
		if got := runFlow(t, handler); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
