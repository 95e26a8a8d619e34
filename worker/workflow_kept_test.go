package worker_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

var (
	flow             = task.Define[int, string]("flow")
	child            = task.Define[int, int]("child")
	doubleChildRoute = task.Workflow(child, func(_ context.Context, n int) (int, error) { return 2 * n, nil })
)

// lengthenHistory adds enough sleeps to a workflow's history that its handler is kept.
func lengthenHistory(ctx context.Context) error {
	var naps []*worker.Future[time.Time]
	for i := range 20 {
		naps = append(naps, worker.StartSleep(ctx, fmt.Sprint("lengthen ", i), 0))
	}
	_, err := worker.All(naps...).Get(ctx)
	return err
}

// waitLoopRoute returns a workflow that performs n waits of the given kind in sequence, where n is
// its input. runs counts the runs of its handler.
func waitLoopRoute(c *client.Client, kind string, runs *atomic.Int32) task.Route {
	return task.Workflow(flow, func(ctx context.Context, n int) (_ string, err error) {
		runs.Add(1)
		for i := 0; i < n && err == nil; i++ {
			switch name := fmt.Sprint(i); kind {
			case "children":
				_, err = child.Call(ctx, name, i)
			case "sleeps":
				err = worker.Sleep(ctx, name, time.Microsecond)
			default:
				_, err = worker.Step(ctx, name, func(ctx context.Context) (int, error) { return 0, c.Signal(ctx, worker.TaskOf(ctx).ID, "next", i) })
				if err == nil {
					_, err = worker.WaitSignal[int](ctx, "next", time.Hour)
				}
			}
		}
		return "", err
	})
}

func TestLongWorkflowIsNotReplayedAfterEveryWait(t *testing.T) {
	for kind, workers := range map[string]int{"children": 1, "sleeps": 3, "signals": 3} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			m, runs := tasktest.Start(t), new(atomic.Int32)
			for range workers {
				m.Work(worker.Config{MaxKept: 1000, Slots: 1, Handlers: task.Handlers(waitLoopRoute(m.Client(), kind, runs), doubleChildRoute)})
			}
			if _, err := flow.Run(t.Context(), m.Client(), 100); err != nil || runs.Load() > 60 {
				t.Errorf("%d runs of the handler for 100 waits, want about 20: %v", runs.Load(), err)
			}
		})
	}
}

func BenchmarkWorkflowLength(b *testing.B) {
	for _, kind := range []string{"children", "sleeps", "signals"} {
		for _, n := range []int{3, 1000, 10_000} {
			b.Run(fmt.Sprint(kind, "/", n), func(b *testing.B) {
				m := tasktest.Start(b)
				m.Work(worker.Config{MaxKept: 1000, Slots: 1, Handlers: task.Handlers(waitLoopRoute(m.Client(), kind, new(atomic.Int32)), doubleChildRoute)})
				for b.Loop() {
					if _, err := flow.Run(b.Context(), m.Client(), n); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}

func TestKeptHandlers(t *testing.T) {
	var lock sync.Mutex
	cases := map[string]func(context.Context, *client.Client) error{
		"a lock that the child needs is released": func(ctx context.Context, _ *client.Client) error {
			lock.Lock()
			defer lock.Unlock()
			_, err := child.Call(ctx, "locked", 1)
			return err
		},
		"the fencing token follows the attempt": func(ctx context.Context, c *client.Client) error {
			if err := worker.Sleep(ctx, "nap", time.Millisecond); err != nil {
				return err
			}
			me, err := c.Get(ctx, worker.TaskOf(ctx).ID)
			if got, want := worker.TaskOf(ctx).Fence, me.GetAttempt().GetFence(); err == nil && got != want {
				err = fmt.Errorf("fence %d, want %d", got, want)
			}
			return err
		},
	}
	for name, handler := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := tasktest.Start(t)
			m.Work(worker.Config{MaxKept: 1000, Slots: 2, Handlers: task.Handlers(
				task.Workflow(flow, func(ctx context.Context, _ int) (string, error) {
					if err := lengthenHistory(ctx); err != nil {
						return "", err
					}
					return "", handler(ctx, m.Client())
				}),
				task.Workflow(child, func(context.Context, int) (int, error) {
					lock.Lock()
					defer lock.Unlock()
					return 0, nil
				}),
			)})
			if _, err := flow.Run(t.Context(), m.Client(), 0, func(t *client.Task) { t.MaxAttempts = 1 }); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestKeptHandlerSeesCancellation(t *testing.T) {
	m, cause := tasktest.Start(t), make(chan error, 1)
	m.Work(worker.Config{MaxKept: 1000, Handlers: task.Handlers(task.Workflow(flow, func(ctx context.Context, _ int) (string, error) {
		err := lengthenHistory(ctx)
		if err == nil {
			err = worker.Sleep(ctx, "nap", time.Millisecond)
		}
		if err == nil {
			_, _, err = m.Client().Cancel(t.Context(), worker.TaskOf(ctx).ID, "")
			<-ctx.Done()
			cause <- context.Cause(ctx)
		}
		return "", err
	}))})
	if _, err := flow.Submit(t.Context(), m.Client(), 0); err != nil {
		t.Fatal(err)
	}
	if got := <-cause; got != worker.ErrCancelled {
		t.Errorf("got %v, want ErrCancelled", got)
	}
}

// With a history of 4,000 steps, a handler is kept for 21 s. The test finishes long before that, so
// expiry cannot be the reason for a drop.
func TestKeptHandlerIsDroppedOnEvictionOrCancel(t *testing.T) {
	t.Parallel()
	m := tasktest.Start(t)
	dropped := make(chan int, 2)
	waiting := make(chan bool, 2)
	m.Work(worker.Config{MaxKept: 10, MaxKeptBytes: 3 << 20, Handlers: task.Handlers(task.Workflow(flow, func(ctx context.Context, n int) (string, error) {
		steps, _ := worker.NewGroup(ctx)
		for i := range 4000 {
			steps.Go(func() error { return runStep(ctx, fmt.Sprint(i), func(context.Context) error { return nil }) })
		}
		if err := steps.Wait(); err != nil {
			return "", err
		}
		if err := worker.Sleep(ctx, "nap", 0); err != nil {
			return "", err
		}
		if _, err := worker.Step(ctx, "large", func(context.Context) (string, error) { return strings.Repeat("x", 2<<20), nil }); err != nil {
			return "", err
		}
		waiting <- true
		defer func() { dropped <- n }()
		return "", waitSignal(ctx, "never", 0)
	}))})
	var last uint64
	for n := range 2 {
		r, err := flow.Submit(t.Context(), m.Client(), n)
		if err != nil {
			t.Fatal(err)
		}
		<-waiting
		last = r.ID
	}
	if got := <-dropped; got != 0 {
		t.Errorf("got %d, want the older handler to make room", got)
	}
	if _, _, err := m.Client().Cancel(t.Context(), last, ""); err != nil {
		t.Fatal(err)
	}
	if got := <-dropped; got != 1 {
		t.Errorf("got %d, want the cancelled handler to be dropped", got)
	}
}
