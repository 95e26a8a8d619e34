package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/worker"
)

const (
	roundQueue = "round"
	// maxSDKWorkers limits the SDK workers in this process. Each has a connection to every master
	// and keeps redialing the dead one. With many more on one machine, that dialing would dominate
	// the measurement.
	maxSDKWorkers = 1000
	// roundTimeout is how long it may take until every worker has a task.
	roundTimeout = 2 * time.Minute
)

// measureReconnect kills the leader under many idle workers, and then under SDK workers.
func (b *bench) measureReconnect(ctx context.Context) error {
	if err := b.withIdleWorkers(ctx, b.measureThunderingHerd); err != nil {
		return err
	}
	return b.measureSDKReconnect(ctx)
}

// measureSDKReconnect kills the leader under SDK workers, each with its own connections and one
// slot. It then waits until every worker has a task from the next leader. No worker may lose its
// session, and each task must run once.
func (b *bench) measureSDKReconnect(ctx context.Context) error {
	return b.withCluster(ctx, 3, nil, func(ctx context.Context, c *localcluster.Cluster) error {
		cl, err := client.New(client.Config{Masters: c.Addrs(), Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			return err
		}
		defer cl.Close()
		r := &taskRounds{c: c, client: cl, n: min(b.workers, maxSDKWorkers)}
		ctx, cancel := context.WithCancelCause(ctx)
		defer r.running.Wait()
		defer cancel(nil)
		for i := range r.n {
			r.startWorker(ctx, cancel, i)
			if i%attachConcurrency == 0 {
				if err := sleep.For(ctx, 10*time.Millisecond); err != nil { // stagger the workers
					return err
				}
			}
		}
		elapsed, err := r.runRound(ctx)
		if err != nil {
			return err
		}
		b.logf("%s workers have their first task after %s", formatCount(r.n), elapsed.Round(time.Millisecond))
		steady, err := r.runRound(ctx)
		if err != nil {
			return err
		}
		b.reportFigure(fmt.Sprintf("a task for each of %s workers", formatCount(r.n)), millis(steady), "ms")

		leader, err := c.Leader(ctx)
		if err != nil {
			return err
		}
		if err := leader.Kill(); err != nil {
			return err
		}
		if elapsed, err = r.runRound(ctx); err != nil {
			return err
		}
		b.reportWithTarget(fmt.Sprintf("kill -9 of the leader until each of %s workers has a task", formatCount(r.n)), elapsed.Seconds(), "s", atMost(10))
		next, err := c.Leader(ctx)
		if err != nil {
			return err
		}
		s, err := next.AwaitStatus(ctx)
		if err != nil {
			return err
		}
		b.reportWithTarget("sessions that expired", float64(s.GetCounters()["sessions_expired"]), "", atMost(0))
		b.reportWithTarget("executions of a task", float64(r.started.Load())/float64(3*r.n), "", atMost(1))
		b.reportFigure("next leader's RSS", mib(next.Process().Usage().RSS), "MiB")
		return nil
	})
}

// taskRounds gives each of n workers one task per round. Each task runs until all workers have one.
type taskRounds struct {
	c       *localcluster.Cluster
	client  *client.Client
	n       int
	running sync.WaitGroup
	started atomic.Int64 // executions over all rounds

	mu      sync.Mutex
	held    int           // running tasks of the current round
	allHeld chan struct{} // closed when held reaches n
}

func (r *taskRounds) startWorker(ctx context.Context, fail context.CancelCauseFunc, i int) {
	cfg := worker.DefaultConfig()
	cfg.Masters = r.c.Addrs()
	cfg.ID = fmt.Sprintf("round-%d", i)
	cfg.Slots = 1
	cfg.Queues = []worker.Queue{{Name: roundQueue}}
	cfg.Logger = slog.New(slog.DiscardHandler)
	cfg.Default = r.holdTask
	r.running.Go(func() {
		if err := worker.Run(ctx, cfg); err != nil && ctx.Err() == nil {
			fail(fmt.Errorf("worker %d: %w", i, err))
		}
	})
}

// holdTask is the workers' handler. It blocks until all workers have a task.
func (r *taskRounds) holdTask(ctx context.Context, _ *worker.Task) (worker.Result, error) {
	r.started.Add(1)
	r.mu.Lock()
	r.held++
	all := r.allHeld
	if r.held == r.n {
		close(all)
	}
	r.mu.Unlock()
	select {
	case <-all:
		return worker.Result{}, nil
	case <-ctx.Done():
		return worker.Result{}, context.Cause(ctx)
	}
}

// runRound submits a task for each worker, and returns the time until all workers had one.
func (r *taskRounds) runRound(ctx context.Context) (time.Duration, error) {
	all := make(chan struct{})
	r.mu.Lock()
	r.held, r.allHeld = 0, all
	r.mu.Unlock()
	startTime := time.Now()
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	const batch = 500
	for remaining := r.n; remaining > 0; remaining -= batch {
		tasks := make([]client.Task, min(remaining, batch))
		for i := range tasks {
			tasks[i].Queue = roundQueue
		}
		if _, err := r.client.SubmitMany(ctx, tasks); err != nil {
			return 0, err
		}
	}
	select {
	case <-all:
		return time.Since(startTime), nil
	case <-ctx.Done():
		r.mu.Lock()
		defer r.mu.Unlock()
		return 0, errors.Join(fmt.Errorf("%d of %d workers have a task", r.held, r.n), context.Cause(ctx))
	}
}
