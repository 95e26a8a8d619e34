package main

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/worker"
)

const (
	workflowRate   = 500 // tasks per second
	workflowWarmup = time.Second
)

// measureWorkflowLatency measures how long a task of three steps takes, from its submit until its producer has
// the result.
func (b *bench) measureWorkflowLatency(ctx context.Context, c *localcluster.Cluster) error {
	handler := func(ctx context.Context, _ *worker.Task) (worker.Result, error) {
		for _, name := range []string{"reserve", "charge", "ship"} {
			if _, err := worker.Step(ctx, name, func(context.Context) (string, error) { return name, nil }); err != nil {
				return worker.Result{}, err
			}
		}
		return worker.Result{}, nil
	}
	producer, err := client.New(client.Config{Masters: c.Addrs(), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}
	defer producer.Close()
	return b.withWorker(ctx, c, workflowRate, handler, func(ctx context.Context) error {
		elapsed, err := submitAtFixedRate(ctx, producer, workflowWarmup+b.measure)
		if err != nil {
			return err
		}
		slices.Sort(elapsed)
		what := fmt.Sprintf("a task of three steps at %d/s, ", workflowRate)
		b.reportWithTarget(what+"p50", millis(elapsed[len(elapsed)/2]), "ms", atMost(10))
		b.reportWithTarget(what+"p99", millis(elapsed[len(elapsed)*99/100]), "ms", atMost(30))
		return nil
	})
}

// submitAtFixedRate submits tasks at workflowRate for d, and returns the latencies of those after
// the warm-up. Each latency counts from the time at which its submit was due, so a stall shows in
// all the tasks that it delays.
func submitAtFixedRate(ctx context.Context, c *client.Client, d time.Duration) (elapsed []time.Duration, err error) {
	var mu sync.Mutex
	g, ctx := errgroup.WithContext(ctx)
	startTime := time.Now()
	for due := time.Duration(0); due < d && err == nil; due += time.Second / workflowRate {
		err = sleep.For(ctx, time.Until(startTime.Add(due)))
		g.Go(func() error {
			receipt, err := c.Submit(ctx, client.Task{})
			if err != nil {
				return err
			}
			task, err := c.Wait(ctx, receipt.ID)
			if err == nil && task.GetState() != taskraftv1.TaskState_SUCCEEDED {
				err = fmt.Errorf("task %d is %v: %s", receipt.ID, task.GetState(), task.GetError())
			}
			mu.Lock()
			defer mu.Unlock()
			if due >= workflowWarmup {
				elapsed = append(elapsed, time.Since(startTime)-due)
			}
			return err
		})
	}
	if waitErr := g.Wait(); waitErr != nil {
		return nil, waitErr
	}
	return elapsed, err
}
