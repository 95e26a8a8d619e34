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
	// dueTimeout bounds the wait until all due tasks are ready.
	dueTimeout = 5 * time.Minute
)

// errDueTooEarly reports that the tasks were due before all of them were submitted.
var errDueTooEarly = errors.New("the tasks were due before the backlog was full")

// measureDue measures the submit latency of other queues while a backlog of delayed tasks becomes
// ready. The due time must be chosen before the backlog is filled, so a sample on another cluster
// estimates how long filling takes. If the estimate was too short, the trial is repeated with the
// measured time.
func (b *bench) measureDue(ctx context.Context) error {
	// Every task gets the same delay, so the shape "delayed" would only repeat the shape
	// "ordinary".
	return b.runTrials(ctx, b.filterShapes(shape.Shape.Runs), b.arrivals, func(t *trial, ctx context.Context) error {
		var fillTime time.Duration
		err := t.onCluster(ctx, func(ctx context.Context, c *localcluster.Cluster) error {
			const fraction = 10
			startTime := time.Now()
			_, err := t.preload(ctx, c, max(t.queued/fraction, 1), dueIn(startTime.Add(time.Hour)))
			fillTime = fraction * time.Since(startTime)
			return err
		})
		attempt := func(ctx context.Context, c *localcluster.Cluster) error { return t.measureDueBurst(ctx, c, &fillTime) }
		if err == nil {
			err = t.onCluster(ctx, attempt)
		}
		if errors.Is(err, errDueTooEarly) {
			t.logf("%s: %s: repeating the trial", t.variant, errDueTooEarly)
			err = t.onCluster(ctx, attempt)
		}
		return err
	})
}

// dueIn returns a function that makes a task due at a random time in the second that starts at
// second.
func dueIn(second time.Time) func(*client.Task) {
	return func(task *client.Task) { task.RunAt = second.Add(rand.N(time.Second)) }
}

// measureDueBurst fills the backlog and measures the moment at which it becomes due. It replaces
// the estimate in fillTime with the actual time.
func (t *trial) measureDueBurst(ctx context.Context, c *localcluster.Cluster, fillTime *time.Duration) error {
	startTime := time.Now()
	second := startTime.Add(*fillTime*3/2 + 3*dueWarmup)
	queues, err := t.preload(ctx, c, t.queued, dueIn(second))
	if err != nil {
		return err
	}
	*fillTime = time.Since(startTime)
	if time.Until(second) < dueWarmup {
		return errDueTooEarly
	}
	cfg := t.fixedRateLoad(c)
	cfg.Warmup = time.Until(second)
	var elapsed time.Duration
	cfg.During = func(ctx context.Context, _ *loadgen.Gaps) error {
		err := waitUntilReady(ctx, c, queues, t.queued)
		elapsed = time.Since(second)
		// Submits that stalled are counted when they return.
		return errors.Join(err, sleep.For(ctx, 200*time.Millisecond))
	}
	o, err := t.runStrictLoad(ctx, c, cfg)
	if err != nil {
		return err
	}
	what := formatCount(t.queued) + " due in one second, "
	t.record(metric{name: what + "other queues' submit p99", unit: "ms", want: t.targetAt(1_000_000, atMost(50))}, millis(o.Submits.Quantile(0.99)))
	t.record(metric{name: what + "other queues' submit to start p99", unit: "ms"}, millis(o.Starts.Quantile(0.99)))
	t.record(metric{name: what + "until all are ready", unit: "s", want: t.targetAt(1_000_000, atMost(5))}, elapsed.Seconds())
	return nil
}

// waitUntilReady waits until the queues have n ready tasks together.
func waitUntilReady(ctx context.Context, c *localcluster.Cluster, queues []string, n int) error {
	reader, err := client.New(client.Config{Masters: c.Addrs(), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}
	defer reader.Close()
	ctx, cancel := context.WithTimeout(ctx, dueTimeout)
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
