package tasktest_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

const day = 24 * time.Hour

var (
	trial     = task.Define[int, string]("trial")
	reminders = task.Value[int]("reminders")
)

// runTrial publishes n reminders, one every ten days, and then waits a week for a payment.
func runTrial(ctx context.Context, n int) (string, error) {
	for i := range n {
		if err := errors.Join(worker.Sleep(ctx, fmt.Sprint("pause ", i), 10*day), reminders.Publish(ctx, i+1)); err != nil {
			return "", err
		}
	}
	_, err := worker.WaitSignal[any](ctx, "pay", 7*day)
	if errors.Is(err, worker.ErrNotInTime) {
		return "expired", nil
	}
	return "paid", err
}

func TestAdvanceFiresTimersAcrossRestart(t *testing.T) {
	m, ctx := tasktest.Start(t), t.Context()
	c := m.Client()
	var reports atomic.Int32
	report := task.Define[any, any]("report")
	m.Work(worker.Config{Handlers: task.Handlers(task.Workflow(trial, runTrial), task.Handle(report, func(context.Context, any) (any, error) {
		reports.Add(1)
		return nil, nil
	}))})
	receipt, err := trial.Submit(ctx, c, 3)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Submit(ctx, client.Task{Queue: "unserved"}); err != nil {
		t.Fatal(err)
	}
	if _, err := c.CreateSchedule(ctx, client.Schedule{Name: "daily", Cron: "@every 24h", Task: client.Task{Kind: "report"}}); err != nil {
		t.Fatal(err)
	}
	advance := func(d time.Duration, want int) {
		t.Helper()
		if err := m.Advance(ctx, d); err != nil {
			t.Fatal(err)
		}
		if got, _ := reminders.Get(ctx, c, task.Target{ID: receipt.ID}); got != want {
			t.Fatalf("%d reminders, want %d", got, want)
		}
	}
	advance(9*day, 0)
	advance(12*day, 2)
	if got := reports.Load(); got != 21 && got != 22 { // 22 if the test starts just before a fire time
		t.Errorf("%d daily reports in 21 days", got)
	}
	if err := m.Restart(); err != nil {
		t.Fatal(err)
	}
	advance(16*day, 3)
	if got, err := trial.Wait(ctx, c, receipt.ID); got != "expired" {
		t.Errorf("got %q, %v", got, err)
	}
	if ahead := time.Until(m.Now()); ahead.Round(time.Hour) != 37*day {
		t.Errorf("the clock is %v ahead", ahead)
	}
}

func TestAdvanceExpiresWaitsOfExactlyItsDuration(t *testing.T) {
	m, ctx := tasktest.Start(t), t.Context()
	chain := task.Define[[]time.Duration, any]("chain")
	m.Work(worker.Config{Handlers: task.Handlers(task.Workflow(chain, func(ctx context.Context, timeouts []time.Duration) (any, error) {
		for i, timeout := range timeouts {
			if _, err := worker.WaitSignal[any](ctx, "approve", timeout); !errors.Is(err, worker.ErrNotInTime) {
				return nil, err
			}
			if err := reminders.Publish(ctx, i+1); err != nil {
				return nil, err
			}
		}
		return nil, nil
	}))})
	for name, v := range map[string]struct {
		timeouts, advances []time.Duration
		expired            int
	}{
		"one wait":      {[]time.Duration{3 * day}, []time.Duration{3 * day}, 1},
		"a chain":       {[]time.Duration{day, day, day}, []time.Duration{3 * day}, 3},
		"two advances":  {[]time.Duration{3 * day}, []time.Duration{2 * day, day}, 1},
		"an hour short": {[]time.Duration{day, day, day}, []time.Duration{3*day - time.Hour}, 2},
	} {
		receipt, err := chain.Submit(ctx, m.Client(), v.timeouts)
		for _, d := range v.advances {
			err = errors.Join(err, m.Advance(ctx, d))
		}
		if err != nil {
			t.Fatal(err)
		}
		if got, err := reminders.Get(ctx, m.Client(), task.Target{ID: receipt.ID}); got != v.expired {
			t.Errorf("%s: %d waits have expired, want %d: %v", name, got, v.expired, err)
		}
	}
}

func TestSkipWaitsStopsForSignals(t *testing.T) {
	m, ctx := tasktest.Start(t), t.Context()
	c := m.Client()
	m.SkipWaits()
	m.Work(worker.Config{Handlers: task.Handlers(task.Workflow(trial, runTrial))})
	receipt, err := trial.Submit(ctx, c, 3, func(t *client.Task) { t.Delay = 30 * day })
	if err != nil {
		t.Fatal(err)
	}
	for n, err := range reminders.Watch(ctx, c, task.Target{ID: receipt.ID}) {
		if err != nil || n == 3 {
			break
		}
	}
	if err := errors.Join(m.Advance(ctx, day), c.Signal(ctx, receipt.ID, "pay", nil)); err != nil {
		t.Fatal(err)
	}
	if got, err := trial.Wait(ctx, c, receipt.ID); got != "paid" {
		t.Errorf("got %q, %v", got, err)
	}
}
