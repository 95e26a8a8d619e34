package main

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/lab/loadgen"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/lab/shape"
)

const (
	// dueWarmup is how long the load on the other queues runs before the tasks are due.
	dueWarmup = time.Second
	// dueWithin bounds the wait until all due tasks are ready.
	dueWithin = 5 * time.Minute
)

// errDueTooEarly reports that the tasks were due before all of them were submitted.
var errDueTooEarly = errors.New("the tasks were due before the backlog was full")

// due measures the submit latency of other queues while a backlog of delayed tasks becomes ready. The
// due time must be chosen before the backlog is filled, so a sample on another cluster estimates how
// long filling takes. If that was too short, the trial is repeated with the time that it took.
func (b *bench) due(ctx context.Context) error {
	// Every task gets the same delay, so the shape delayed would repeat ordinary.
	return b.compare(ctx, b.shapesThat(shape.Shape.Runs), b.arrivals, func(t *trial, ctx context.Context) error {
		var filling time.Duration
		err := t.onCluster(ctx, func(ctx context.Context, c *localcluster.Cluster) error {
			const fraction = 10
			began := time.Now()
			_, err := t.preload(ctx, c, max(t.queued/fraction, 1), dueIn(began.Add(time.Hour)))
			filling = fraction * time.Since(began)
			return err
		})
		attempt := func(ctx context.Context, c *localcluster.Cluster) error { return t.burst(ctx, c, &filling) }
		if err == nil {
			err = t.onCluster(ctx, attempt)
		}
		if errors.Is(err, errDueTooEarly) {
			t.say("%s: %s: repeating the trial", t.variant, errDueTooEarly)
			err = t.onCluster(ctx, attempt)
		}
		return err
	})
}

// dueIn makes tasks due at random times in the second that begins at second.
func dueIn(second time.Time) func(*client.Task) {
	return func(task *client.Task) { task.RunAt = second.Add(rand.N(time.Second)) }
}

// burst fills the backlog and measures. It replaces the estimate of filling with the time that it took.
func (t *trial) burst(ctx context.Context, c *localcluster.Cluster, filling *time.Duration) error {
	began := time.Now()
	second := began.Add(*filling*3/2 + 3*dueWarmup)
	queues, err := t.preload(ctx, c, t.queued, dueIn(second))
	if err != nil {
		return err
	}
	if *filling = time.Since(began); time.Until(second) < dueWarmup {
		return errDueTooEarly
	}
	cfg := t.steady(c)
	cfg.Warmup = time.Until(second)
	var took time.Duration
	cfg.During = func(ctx context.Context, _ *loadgen.Gaps) error {
		err := untilReady(ctx, c, queues, t.queued)
		took = time.Since(second)
		// Submits that stalled are counted when they return.
		return errors.Join(err, sleep.For(ctx, 200*time.Millisecond))
	}
	o, err := t.putAll(ctx, c, cfg)
	if err != nil {
		return err
	}
	what := count(t.queued) + " due in one second, "
	t.record(metric{what: what + "other queues' submit p99", unit: "ms", want: t.at(1_000_000, atMost(50))}, millis(o.Submits.Quantile(0.99)))
	t.record(metric{what: what + "other queues' submit to start p99", unit: "ms"}, millis(o.Starts.Quantile(0.99)))
	t.record(metric{what: what + "until all are ready", unit: "s", want: t.at(1_000_000, atMost(5))}, took.Seconds())
	return nil
}

// untilReady waits until the queues have n ready tasks together.
func untilReady(ctx context.Context, c *localcluster.Cluster, queues []string, n int) error {
	reader, err := client.New(client.Config{Masters: c.Addrs(), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}
	defer reader.Close()
	ctx, cancel := context.WithTimeout(ctx, dueWithin)
	defer cancel()
	return localcluster.Poll(ctx, 100*time.Millisecond, "all due tasks are ready", func() bool {
		all, _ := reader.Queues(ctx) // the next poll retries
		ready := 0
		for _, q := range all {
			if slices.Contains(queues, q.GetName()) {
				ready += int(q.GetReady())
			}
		}
		return ready >= n
	})
}
