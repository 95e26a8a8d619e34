package main

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/worker"
)

// idleCost is the resource usage of idle masters. Its maps are keyed by master name.
type idleCost struct {
	cpu       map[string]float64 // percent of a core
	rss       map[string]int64
	entryRate float64 // log entries per second
}

// measureIdleCost waits for earlier work to finish, and then samples the masters' usage for a
// while.
func (b *bench) measureIdleCost(ctx context.Context, c *localcluster.Cluster) (idleCost, error) {
	settleTime, sampleTime := 5*time.Second, 20*time.Second
	if b.short {
		settleTime, sampleTime = 2*time.Second, 4*time.Second
	}
	cost := idleCost{cpu: map[string]float64{}, rss: map[string]int64{}}
	if err := sleep.For(ctx, settleTime); err != nil {
		return cost, err
	}
	before := map[string]time.Duration{}
	first, err := leaderAppliedIndex(ctx, c)
	if err != nil {
		return cost, err
	}
	startTime := time.Now()
	for _, m := range c.Masters() {
		before[m.Name] = m.Process().Usage().CPU
	}
	if err := sleep.For(ctx, sampleTime); err != nil {
		return cost, err
	}
	elapsed := time.Since(startTime)
	for _, m := range c.Masters() {
		u := m.Process().Usage()
		cost.cpu[m.Name] = 100 * float64(u.CPU-before[m.Name]) / float64(elapsed)
		cost.rss[m.Name] = u.RSS
	}
	last, err := leaderAppliedIndex(ctx, c)
	cost.entryRate = float64(last-first) / elapsed.Seconds()
	return cost, err
}

// leaderAppliedIndex returns the leader's applied log index.
func leaderAppliedIndex(ctx context.Context, c *localcluster.Cluster) (uint64, error) {
	leader, err := c.Leader(ctx)
	if err != nil {
		return 0, err
	}
	s, err := leader.AwaitStatus(ctx)
	return s.GetAppliedIndex(), err
}

// measureIdle measures a cluster with a hundred SDK workers and no tasks.
func (b *bench) measureIdle(ctx context.Context) error {
	return b.withCluster(ctx, 3, nil, func(ctx context.Context, c *localcluster.Cluster) error {
		leader, err := c.Leader(ctx)
		if err != nil {
			return err
		}
		workerCtx, cancel := context.WithCancel(ctx)
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()
		failed := make(chan error, fewWorkers)
		for i := range fewWorkers {
			cfg := worker.DefaultConfig()
			cfg.Masters = c.Addrs()
			cfg.ID = fmt.Sprintf("idle-%d", i)
			cfg.Slots = 4
			cfg.Logger = slog.New(slog.DiscardHandler)
			cfg.Default = func(context.Context, *worker.Task) (worker.Result, error) { return worker.Result{}, nil }
			running.Go(func() {
				if err := worker.Run(workerCtx, cfg); err != nil {
					failed <- err
				}
			})
			if err := sleep.For(ctx, 20*time.Millisecond); err != nil { // stagger the workers
				return err
			}
		}
		cost, err := b.measureIdleCost(ctx, c)
		if err != nil {
			return err
		}
		select {
		case err := <-failed:
			return fmt.Errorf("worker: %w", err)
		default:
		}
		for _, m := range c.Masters() {
			role := "follower"
			if m == leader {
				role = "leader"
			}
			b.reportWithTarget(fmt.Sprintf("CPU of %s, %s", m.Name, role), cost.cpu[m.Name], "% of a core", atMost(1))
			b.reportWithTarget(fmt.Sprintf("RSS of %s, %s", m.Name, role), mib(cost.rss[m.Name]), "MiB", atMost(60))
		}
		b.reportWithTarget("log entries/s", cost.entryRate, "/s", atMost(0.5))
		return nil
	})
}
