package worker_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

// TestFutures covers the patterns that only the Go SDK has. e2e/workflows has the cases that all
// SDKs share.
func TestFutures(t *testing.T) {
	priority := task.Define[int, int32]("priority")
	m := tasktest.Start(t)
	cases := map[string]struct {
		handler func(context.Context) (any, error)
		want    string
	}{
		"the first run gets the recorded value": {func(ctx context.Context) (any, error) {
			type value struct{ Kept, dropped int }
			return worker.Step(ctx, "a", func(context.Context) (value, error) { return value{1, 2}, nil })
		}, "{1 0}"},
		"all returns results beside errors": {func(ctx context.Context) (any, error) {
			got, err := priority.FanOut(ctx, "a", []int{-1, 0}, 0).Get(ctx)
			if _, failed := errors.AsType[*worker.CallError](err); failed {
				return got, nil
			}
			return nil, err
		}, "[0 7]"},
		"a child need not inherit": {func(ctx context.Context) (any, error) {
			return worker.All(priority.Start(ctx, "a", 0), priority.Start(worker.WithoutInheritance(ctx), "b", 0)).Get(ctx)
		}, "[7 0]"},
		"a cancelled future": {func(ctx context.Context) (any, error) {
			f := worker.StartSleep(ctx, "a", time.Hour)
			f.Cancel()
			_, err := f.Get(ctx)
			return errors.Is(err, context.Canceled), nil
		}, "true"},
		"a signal wait gets its own timeout after a lost one": {func(ctx context.Context) (any, error) {
			if _, err := worker.Select(ctx, worker.NextSignal[int](ctx, "a", time.Hour), worker.StartSleep(ctx, "nap", time.Millisecond)); err != nil {
				return nil, err
			}
			_, err := worker.WaitSignal[int](ctx, "a", time.Millisecond)
			if errors.Is(err, worker.ErrNotInTime) {
				return "timed out", nil
			}
			return nil, err
		}, "timed out"},
		"a child runs beside a step": {func(ctx context.Context) (any, error) {
			child := priority.Start(ctx, "a", 0)
			if _, err := worker.Step(ctx, "long", func(ctx context.Context) (bool, error) {
				for tick := time.Tick(5 * time.Millisecond); ; <-tick {
					if me, err := m.Client().Get(ctx, worker.TaskOf(ctx).ID); err != nil || len(me.GetSteps()) > 0 {
						return true, err
					}
				}
			}); err != nil {
				return nil, err
			}
			return child.Get(ctx)
		}, "7"},
	}
	run := task.Define[string, string]("case", func(t *client.Task) { t.Priority = new(int32(7)) })
	m.Work(worker.Config{Handlers: task.Handlers(
		task.Workflow(run, func(ctx context.Context, name string) (string, error) {
			got, err := cases[name].handler(ctx)
			return fmt.Sprint(got), err
		}),
		task.Workflow(priority, func(ctx context.Context, n int) (int32, error) {
			if n < 0 {
				return 0, worker.Permanent(errors.New("negative"))
			}
			me, err := m.Client().Get(ctx, worker.TaskOf(ctx).ID)
			return me.GetSpec().GetPriority(), err
		}),
	)})
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if got, err := run.Run(ctx, m.Client(), name); err != nil || got != c.want {
				t.Errorf("got %q, %v, want %q", got, err, c.want)
			}
		})
	}
}

// A worker that shuts down does not compensate, even if a step reports the shutdown as a permanent
// error.
func TestSagaIgnoresShutdown(t *testing.T) {
	m := tasktest.Start(t)
	var did effectCounter
	began := make(chan struct{})
	begin := sync.OnceFunc(func() { close(began) })
	trip := task.Define[string, string]("trip")
	handlers := task.Handlers(task.Workflow(trip, func(ctx context.Context, city string) (_ string, err error) {
		ctx, saga := worker.NewSaga(ctx, "trip")
		defer func() { err = saga.Finish(err) }()
		saga.OnFailure("refund", func(context.Context) error { did.record("refund"); return nil })
		return worker.StepWith(ctx, "book", worker.StepPolicy{MaxAttempts: 1}, func(ctx context.Context) (string, error) {
			if worker.TaskOf(ctx).Worker == "second" {
				return strings.ToUpper(city), nil
			}
			begin()
			<-ctx.Done()
			return "", worker.Permanent(ctx.Err())
		})
	}))
	first := m.Work(worker.Config{Handlers: handlers, DrainTimeout: time.Millisecond})
	r, err := trip.Submit(t.Context(), m.Client(), "lisbon")
	if err != nil {
		t.Fatal(err)
	}
	<-began
	if err := first.Stop(); err != nil {
		t.Fatal(err)
	}
	m.Work(worker.Config{ID: "second", Handlers: handlers})
	if got, err := trip.Wait(t.Context(), m.Client(), r.ID); err != nil || got != "LISBON" || len(did.counts) > 0 {
		t.Errorf("got %q, %v after %v", got, err, did.counts)
	}
}

func TestWorkflowOnPushWorker(t *testing.T) {
	m := tasktest.Start(t)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	double := task.Define[int, int]("double")
	sum := task.Define[[]int, []int]("sum")
	m.Work(worker.Config{Push: &worker.Push{Listener: listener}, Handlers: task.Handlers(
		task.Workflow(double, func(ctx context.Context, n int) (int, error) {
			if err := worker.Sleep(ctx, "nap", time.Millisecond); err != nil {
				return 0, err
			}
			return worker.Step(ctx, "double", func(context.Context) (int, error) { return 2 * n, nil })
		}),
		task.Workflow(sum, func(ctx context.Context, all []int) ([]int, error) {
			return double.FanOut(ctx, "double", all, 2).Get(ctx)
		}),
	)})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if got, err := sum.Run(ctx, m.Client(), []int{1, 2, 3}); err != nil || fmt.Sprint(got) != "[2 4 6]" {
		t.Errorf("got %v, %v", got, err)
	}
}
