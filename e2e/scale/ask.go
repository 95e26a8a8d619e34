package main

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/worker"
)

const (
	askWarmupCalls  = 100 // enough requests for the worker to keep the handler
	askCallsPerTurn = 50  // consecutive calls of one kind
	maxAsks         = 8000
	// askPause gives the handler's task time to be suspended again. Without it, a request also
	// waits for the log entry of that suspension.
	askPause = 20 * time.Millisecond
)

// measureAsk compares the latency of asking a kept handler with that of submitting a task and
// waiting for its result. One caller alternates between the two.
func (b *bench) measureAsk(ctx context.Context) error {
	return b.withCluster(ctx, 3, nil, func(ctx context.Context, c *localcluster.Cluster) error {
		caller, err := client.New(client.Config{Masters: c.Addrs(), Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			return err
		}
		defer caller.Close()
		ask := func() error {
			_, err := caller.Ask(ctx, client.Signal{UniqueKey: "echo", Name: "echo", Start: &client.Task{Kind: "echo"}})
			return err
		}
		run := func() error {
			receipt, err := caller.Submit(ctx, client.Task{})
			if err == nil {
				_, err = caller.Wait(ctx, receipt.ID)
			}
			return err
		}
		return b.withWorker(ctx, c, 2, echoHandler, func(context.Context) error {
			if _, err := timeCalls(ctx, askWarmupCalls, 0, ask); err != nil {
				return err
			}
			return errors.Join(b.compareCalls(ctx, "after a pause", askPause, ask, run), b.compareCalls(ctx, "back to back", 0, ask, run))
		})
	})
}

// compareCalls records the median latencies of ask and run, and checks their ratio. Each call
// follows a pause.
func (b *bench) compareCalls(ctx context.Context, how string, pause time.Duration, ask, run func() error) error {
	var asks, runs []time.Duration
	for end := time.Now().Add(b.measure); time.Now().Before(end) && len(asks) < maxAsks; {
		asked, askErr := timeCalls(ctx, askCallsPerTurn, pause, ask)
		ran, runErr := timeCalls(ctx, askCallsPerTurn, pause, run)
		if err := errors.Join(askErr, runErr); err != nil {
			return err
		}
		asks = append(asks, asked...)
		runs = append(runs, ran...)
	}
	slices.Sort(asks)
	slices.Sort(runs)
	asking, running := millis(asks[len(asks)/2]), millis(runs[len(runs)/2])
	b.reportFigure("asking a kept handler, p50, "+how, asking, "ms")
	b.reportFigure("submit to result, p50, "+how, running, "ms")
	b.reportWithTarget("asking, as a multiple of submit to result, "+how, asking/running, "x", atMost(1.5))
	return nil
}

// echoHandler answers requests if the task's kind is "echo", and finishes any other task
// immediately.
func echoHandler(ctx context.Context, t *worker.Task) (worker.Result, error) {
	for t.Kind == "echo" {
		request, err := worker.NextRequest[any, any](ctx, "echo", 0).Get(ctx)
		if err == nil {
			err = request.Answer(ctx, request.Value)
		}
		if err != nil {
			return worker.Result{}, err
		}
	}
	return worker.Result{}, nil
}

func timeCalls(ctx context.Context, n int, pause time.Duration, call func() error) (elapsed []time.Duration, err error) {
	for range n {
		if err := sleep.For(ctx, pause); err != nil {
			return nil, err
		}
		startTime := time.Now()
		if err := call(); err != nil {
			return nil, err
		}
		elapsed = append(elapsed, time.Since(startTime))
	}
	return elapsed, nil
}
