package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/worker"
)

// stepSlots is how many handlers record steps at the same time.
const stepSlots = 2000

// measureSteps measures handlers that record steps, and suspended handlers that wait without a
// worker.
func (b *bench) measureSteps(ctx context.Context) error {
	// The latency comes first: removing a cluster that was under full load can stall the disk for seconds.
	if err := b.withCluster(ctx, 3, nil, b.measureWorkflowLatency); err != nil {
		return err
	}
	err := b.withCluster(ctx, 3, nil, func(ctx context.Context, c *localcluster.Cluster) error {
		var recorded atomic.Int64
		steppingHandler := func(ctx context.Context, _ *worker.Task) (worker.Result, error) {
			for i := 0; ctx.Err() == nil; i++ {
				if _, err := worker.Step(ctx, strconv.Itoa(i), func(context.Context) (int, error) { return i, nil }); err != nil {
					return worker.Result{}, err
				}
				recorded.Add(1)
			}
			return worker.Result{}, ctx.Err()
		}
		return b.withWorker(ctx, c, stepSlots, steppingHandler, func(ctx context.Context) error {
			if err := waitForCount(ctx, &recorded, stepSlots); err != nil {
				return err
			}
			startTime, before := time.Now(), recorded.Load()
			if err := sleep.For(ctx, b.measure); err != nil {
				return err
			}
			b.reportWithTarget("recorded steps/s", float64(recorded.Load()-before)/time.Since(startTime).Seconds(), "/s", atLeast(60_000))
			return nil
		})
	})
	if err != nil {
		return err
	}
	return b.withCluster(ctx, 3, nil, func(ctx context.Context, c *localcluster.Cluster) error {
		before, err := b.measureIdleCost(ctx, c)
		if err != nil {
			return err
		}
		var parked atomic.Int64
		waitingHandler := func(ctx context.Context, _ *worker.Task) (worker.Result, error) {
			_, err := worker.WaitSignal[string](ctx, "approve", 24*time.Hour)
			parked.Add(1)
			return worker.Result{}, err
		}
		err = b.withWorker(ctx, c, b.workers, waitingHandler, func(ctx context.Context) error { return waitForCount(ctx, &parked, int64(b.workers)) })
		if err != nil {
			return err
		}
		after, err := b.measureIdleCost(ctx, c)
		if err != nil {
			return err
		}
		for _, m := range c.Masters() {
			b.reportWithTarget(fmt.Sprintf("memory of %s for %s waiting handlers", m.Name, formatCount(b.workers)), mib(after.rss[m.Name]-before.rss[m.Name]), "MiB", atMost(20))
		}
		return nil
	})
}

// withWorker submits n tasks, and runs a worker with handler while use runs. The worker has n
// slots, but at most stepSlots.
func (b *bench) withWorker(ctx context.Context, c *localcluster.Cluster, n int, handler worker.Handler, use func(context.Context) error) (err error) {
	caller, err := client.New(client.Config{Masters: c.Addrs(), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, caller.Close()) }()
	for from := 0; from < n; from += 500 {
		if _, err := caller.SubmitMany(ctx, make([]client.Task, min(500, n-from))); err != nil {
			return err
		}
	}
	cfg := worker.DefaultConfig()
	cfg.Masters = c.Addrs()
	cfg.ID = "steps"
	cfg.Slots = min(n, stepSlots)
	cfg.Logger = slog.New(slog.DiscardHandler)
	cfg.Default = worker.Workflow(handler)
	cfg.DrainTimeout = time.Millisecond
	workerCtx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer func() {
		cancel()
		running.Wait()
	}()
	failed := make(chan error, 1)
	running.Go(func() {
		if err := worker.Run(workerCtx, cfg); err != nil && workerCtx.Err() == nil {
			failed <- err
		}
	})
	if err := use(ctx); err != nil {
		return err
	}
	select {
	case err := <-failed:
		return fmt.Errorf("worker: %w", err)
	default:
		return nil
	}
}

// waitForCount waits until n reaches want.
func waitForCount(ctx context.Context, n *atomic.Int64, want int64) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	for n.Load() < want {
		if err := sleep.For(ctx, 50*time.Millisecond); err != nil {
			return fmt.Errorf("%d of %d: %w", n.Load(), want, err)
		}
	}
	return nil
}
