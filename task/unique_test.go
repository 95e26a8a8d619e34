package task_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

func TestDeadEntityKeepsItsKeyUntilResolved(t *testing.T) {
	const deposit = task.Request[int, int]("deposit")
	account := task.Define[int, int]("account", func(t *client.Task) { t.UniqueUntilResolved = true })
	m, ctx := tasktest.Start(t), t.Context()
	c := m.Client()
	var outage atomic.Bool
	m.Work(worker.Config{Handlers: task.Handlers(task.Workflow(account, func(ctx context.Context, balance int) (int, error) {
		for !outage.Load() {
			request, err := deposit.Next(ctx, 0).Get(ctx)
			balance += request.Value
			if err := errors.Join(err, request.Answer(ctx, balance)); err != nil {
				return 0, err
			}
		}
		return 0, worker.Permanent(errors.New("the bank is down"))
	}))})
	start, err := account.Task(0)
	if err != nil {
		t.Fatal(err)
	}
	for name, send := range map[string]func(key string) error{
		"signal": func(key string) error {
			_, err := account.SignalWithStart(ctx, c, client.Signal{UniqueKey: key, Name: "deposit", Value: 10}, 0)
			return err
		},
		"ask": func(key string) error {
			_, err := deposit.Ask(ctx, c, client.Signal{UniqueKey: key, Start: &start}, 10)
			return err
		},
	} {
		outage.Store(true)
		if err := send(name); err != nil && !errors.Is(err, client.ErrNoAnswer) {
			t.Fatalf("%s: %v", name, err)
		}
		holder, err := c.Find(ctx, name)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Wait(ctx, holder.GetId()); err != nil {
			t.Fatal(err)
		}
		if e, ok := errors.AsType[*client.Error](send(name)); !ok || e.Reason != reason.UniqueKeyTaken {
			t.Errorf("%s to the dead account: got %v", name, e)
		}
		outage.Store(false)
		if _, err := c.Retry(ctx, holder.GetId()); err != nil {
			t.Fatal(err)
		}
		if balance, err := deposit.Ask(ctx, c, client.Signal{UniqueKey: name, Start: &start}, 1); balance != 11 || err != nil {
			t.Errorf("%s: after the retry, got %d, %v", name, balance, err)
		}
	}
}
