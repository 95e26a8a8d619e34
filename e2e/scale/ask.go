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
	askWarmUp = 100 // requests, after which the handler is kept
	askTurn   = 50  // calls of one kind in a row
	maxAsks   = 8000
	// askPause lets the handler's task be suspended again. Without it, a request also waits for that entry.
	askPause = 20 * time.Millisecond
)

// ask compares asking a kept handler with submitting a task and waiting for its result, in alternating turns of one caller.
func (b *bench) ask(ctx context.Context) error {
	return b.with(ctx, 3, nil, func(ctx context.Context, c *localcluster.Cluster) error {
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
		return b.handling(ctx, c, 2, echo, func(context.Context) error {
			if _, err := timeCalls(ctx, askWarmUp, 0, ask); err != nil {
				return err
			}
			return errors.Join(b.compareCalls(ctx, "after a pause", askPause, ask, run), b.compareCalls(ctx, "back to back", 0, ask, run))
		})
	})
}

// compareCalls judges the medians of two calls, each of which follows a pause.
func (b *bench) compareCalls(ctx context.Context, how string, pause time.Duration, ask, run func() error) error {
	var asks, runs []time.Duration
	for end := time.Now().Add(b.measure); time.Now().Before(end) && len(asks) < maxAsks; {
		asked, askErr := timeCalls(ctx, askTurn, pause, ask)
		ran, runErr := timeCalls(ctx, askTurn, pause, run)
		if err := errors.Join(askErr, runErr); err != nil {
			return err
		}
		asks = append(asks, asked...)
		runs = append(runs, ran...)
	}
	slices.Sort(asks)
	slices.Sort(runs)
	asking, running := millis(asks[len(asks)/2]), millis(runs[len(runs)/2])
	b.note("asking a kept handler, p50, "+how, asking, "ms")
	b.note("submit to result, p50, "+how, running, "ms")
	b.judge("asking, as a multiple of submit to result, "+how, asking/running, "x", atMost(1.5))
	return nil
}

// echo answers requests in a task of its kind, and finishes any other task at once.
func echo(ctx context.Context, t *worker.Task) (worker.Result, error) {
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

func timeCalls(ctx context.Context, n int, pause time.Duration, call func() error) (took []time.Duration, err error) {
	for range n {
		if err := sleep.For(ctx, pause); err != nil {
			return nil, err
		}
		began := time.Now()
		if err := call(); err != nil {
			return nil, err
		}
		took = append(took, time.Since(began))
	}
	return took, nil
}
