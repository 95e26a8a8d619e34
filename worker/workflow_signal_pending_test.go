package worker_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

func TestNoSignalIsLostNearAnIdleTimeout(t *testing.T) {
	m, chat := tasktest.Start(t), task.Define[int, []int]("chat")
	m.Work(worker.Config{Handlers: task.Handlers(task.Workflow(chat, func(ctx context.Context, _ int) (got []int, _ error) {
		for {
			switch n, err := worker.WaitSignal[int](ctx, "say", time.Millisecond); {
			case err == nil:
				got = append(got, n)
			case !errors.Is(err, worker.ErrNotInTime):
				return nil, err
			default:
				if idle, err := worker.MayFinish(ctx, "say"); idle || err != nil {
					return got, err
				}
			}
		}
	}))})
	var ids []uint64
	var got, want []int
	for n := range 100 {
		id, err := chat.SignalWithStart(t.Context(), m.Client(), client.Signal{UniqueKey: "ada", Name: "say", Value: n}, 0)
		if err != nil {
			t.Fatal(err)
		}
		ids, want = append(ids, id), append(want, n)
		<-time.After(time.Duration(n) * 100 * time.Microsecond)
	}
	for _, id := range slices.Compact(ids) {
		part, err := chat.Wait(t.Context(), m.Client(), id)
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, part...)
	}
	if !slices.Equal(got, want) {
		t.Error(invariant.Violation("S46", "received %v, want 0 to 99", got))
	}
}

func TestUnreceivedSignalsStayInTheRecord(t *testing.T) {
	m := tasktest.Start(t)
	c := m.Client()
	id, err := flow.SignalWithStart(t.Context(), c, client.Signal{UniqueKey: "k", Name: "a", Value: 1}, 0)
	if err = errors.Join(err, c.Signal(t.Context(), id, "a", 2)); err != nil {
		t.Fatal(err)
	}
	m.Work(worker.Config{Handlers: task.Handlers(task.Workflow(flow, func(ctx context.Context, _ int) (string, error) {
		_, err := worker.WaitSignal[int](ctx, "a", 0)
		return "", errors.Join(err, c.Signal(ctx, id, "late", 3))
	}))})
	record, err := c.Wait(t.Context(), id)
	var got strings.Builder
	for _, s := range record.GetSteps() {
		fmt.Fprintf(&got, "%s=%s %t, ", s.GetName(), s.GetResult(), s.GetUnreceived())
	}
	if want := "a= false, a=2 true, late=3 true, "; err != nil || got.String() != want {
		t.Errorf("got %q, %v, want %q", got.String(), err, want)
	}
}

func TestChildCompensatesWhenParentIsCancelled(t *testing.T) {
	m, booked := tasktest.Start(t), make(chan uint64, 1)
	var refunds atomic.Int32
	m.Work(worker.Config{Handlers: task.Handlers(
		task.Workflow(flow, func(ctx context.Context, _ int) (string, error) {
			_, err := child.Call(worker.WithCancelSignal(ctx, "undo"), "hotel", 0)
			return "", err
		}),
		task.Workflow(child, func(ctx context.Context, _ int) (_ int, err error) {
			ctx, saga := worker.NewSaga(ctx, "hotel")
			defer func() { err = saga.Finish(err) }()
			if _, err := worker.Step(ctx, "book", func(ctx context.Context) (int, error) { booked <- worker.TaskOf(ctx).ID; return 0, nil }); err != nil {
				return 0, err
			}
			saga.OnFailure("refund", func(context.Context) error { refunds.Add(1); return nil })
			if _, err := worker.WaitSignal[any](ctx, "undo", 0); err != nil {
				return 0, err
			}
			return 0, worker.Permanent(errors.New("the trip is off"))
		}),
	)})
	parent, err := flow.Submit(t.Context(), m.Client(), 0)
	if err != nil {
		t.Fatal(err)
	}
	id := <-booked
	if _, _, err := m.Client().Cancel(t.Context(), parent.ID, ""); err != nil {
		t.Fatal(err)
	}
	if got, err := m.Client().Wait(t.Context(), id); got.GetState() != taskraftv1.TaskState_DEAD || refunds.Load() != 1 {
		t.Errorf("the child is %v after %d refunds: %v", got.GetState(), refunds.Load(), err)
	}
}

func TestStepThatBecameChildIsNotRepeated(t *testing.T) {
	m := tasktest.Start(t)
	m.Work(worker.Config{Handlers: task.Handlers(doubleChildRoute, task.Workflow(flow, func(ctx context.Context, both int) (string, error) {
		if both == 1 || worker.TaskOf(ctx).Attempt == 1 {
			if _, err := worker.Step(ctx, "charge", func(context.Context) (int, error) { return 0, nil }); err != nil {
				return "", err
			}
		}
		err := worker.Sleep(ctx, "deployment", 0)
		if err == nil {
			_, err = child.Call(ctx, "charge", 0)
		}
		return "", err
	}))})
	if _, err := flow.Run(t.Context(), m.Client(), 0); err == nil || !strings.Contains(err.Error(), `is recorded as a step`) {
		t.Errorf("got %v, want an error about the step", err)
	}
	if _, err := flow.Run(t.Context(), m.Client(), 1); err != nil {
		t.Errorf("a step and a child of one name: %v", err)
	}
}

func TestIsLastAttempt(t *testing.T) {
	m := tasktest.Start(t)
	var mu sync.Mutex
	got := ""
	m.Work(worker.Config{Handlers: task.Handlers(task.Workflow(flow, func(ctx context.Context, _ int) (string, error) {
		mu.Lock()
		defer mu.Unlock()
		me := worker.TaskOf(ctx)
		if me.Attempt == 2 {
			if _, err := worker.Step(ctx, "progress", func(context.Context) (int, error) { return 0, nil }); err != nil {
				return "", err
			}
		}
		got += fmt.Sprintf("%s %d %t, ", me.Labels["tenant"], me.Failures, worker.IsLastAttempt(ctx))
		return "", worker.RetryAfter(errors.New("no"), time.Millisecond)
	}))})
	_, err := flow.Run(t.Context(), m.Client(), 0, func(t *client.Task) { t.MaxAttempts, t.Labels = 2, map[string]string{"tenant": "a"} })
	mu.Lock()
	defer mu.Unlock()
	if want := "a 0 false, a 1 false, a 1 true, "; got != want || err == nil {
		t.Errorf("got %q, %v, want %q and a DEAD task", got, err, want)
	}
}
