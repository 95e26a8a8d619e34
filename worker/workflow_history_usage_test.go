package worker_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/worker"
)

const sayRequest = task.Request[string, int]("say")

// chat answers messages, and restarts when it is told to if restarts is set.
func (r *workflowRig) chat(restarts bool) rigHandler {
	return func(ctx context.Context, turns int) (int, error) {
		for {
			request, err := sayRequest.Next(ctx, 0).Get(ctx)
			if err != nil {
				return 0, err
			}
			turns++
			if err := request.Answer(ctx, turns); err != nil {
				return 0, err
			}
			if restarts && worker.ShouldRestart(ctx) {
				r.record(turns)
				return 0, rigFlow.Restart(ctx, turns)
			}
		}
	}
}

// say sends messages of 60 kB. Eighteen of them pass 1 MiB, and 27 pass 1.5 MiB.
func (r *workflowRig) say(from, to int) {
	r.Helper()
	for turn := from; turn <= to; turn++ {
		r.awaitWait("say")
		got, err := sayRequest.Ask(r.Context(), r.master.Client(), client.Signal{Task: r.id}, strings.Repeat("x", 60_000))
		if got != turn || err != nil {
			r.Fatalf("message %d got %d, %v", turn, got, err)
		}
	}
	r.awaitWait("say")
}

func TestChatRestartsInTime(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	r := newWorkflowRig(t)
	r.deploy(r.chat(true))
	r.say(1, 60)
	if got := fmt.Sprint(r.recorded()); got != "[18 36 54]" || r.countInLog("three quarters") > 0 {
		r.Errorf("it restarted after the messages %s, with %d warnings", got, r.countInLog("three quarters"))
	}
}

func TestNearlyFullHistoryGetsOneWarning(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	r := newWorkflowRig(t)
	r.deploy(r.chat(false))
	r.say(1, 26)
	before := r.countInLog("worker.ShouldRestart")
	r.say(27, 30)
	if after := r.countInLog("worker.ShouldRestart"); before != 0 || after != 1 {
		r.Errorf("got %d warnings below the threshold and %d above it, want 0 and 1", before, after)
	}
}

// The handler consumes all kinds of entries. ShouldRestart must turn true at the same point of each
// run, although later runs have a longer history and skip the nested steps.
func TestShouldRestartIsTheSameInEveryReplay(t *testing.T) {
	r := newWorkflowRig(t)
	fail := func(context.Context) (int, error) { return 0, errors.New(strings.Repeat("x", 4000)) }
	var log moveLog
	r.deploy(func(ctx context.Context, _ int) (int, error) {
		for range 17 {
			if _, err := worker.WaitSignal[string](ctx, "say", 0); err != nil {
				return 0, err
			}
		}
		for i := range 6 {
			err := runStep(ctx, fmt.Sprint("outer ", i), func(ctx context.Context) error {
				_, _ = worker.StepWith(ctx, fmt.Sprint("inner ", i), worker.StepPolicy{MaxAttempts: 1}, fail)
				return nil
			})
			if err != nil {
				return 0, err
			}
			_, err = worker.StepWith(ctx, fmt.Sprint("try ", i), worker.StepPolicy{MaxAttempts: 2, BackoffBase: time.Millisecond}, fail)
			if _, failed := errors.AsType[*worker.StepError](err); !failed {
				return 0, err
			}
			log.compare(r.T, i, fmt.Sprint(worker.ShouldRestart(ctx)))
		}
		return 0, nil
	})
	for range 17 {
		r.must(r.master.Client().Signal(r.Context(), r.id, "say", strings.Repeat("x", 60_000)))
	}
	r.wantEnd("SUCCEEDED", "", "")
	if got := fmt.Sprint(log.moves); got != "[false false false true true true]" {
		r.Errorf("got %s", got)
	}
}

func TestShouldRestartCountsEntriesAndResults(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	for name, c := range map[string]struct{ branches, resultBytes, steps int }{
		"entries": {branches: 100, steps: 10_000},
		"results": {branches: 1, resultBytes: 4 << 20, steps: 8},
	} {
		t.Run(name, func(t *testing.T) {
			r := newWorkflowRig(t)
			r.deploy(func(ctx context.Context, _ int) (int, error) {
				started, finished := 0, 0
				g, ctx := worker.NewGroup(ctx)
				for range c.branches {
					g.Go(func() error {
						for !worker.ShouldRestart(ctx) {
							started++
							_, err := worker.Step(ctx, fmt.Sprint(started), func(context.Context) (string, error) { return strings.Repeat("x", c.resultBytes), nil })
							r.check(err)
							finished++
							if worker.ShouldRestart(ctx) != (finished >= c.steps) {
								r.Errorf("ShouldRestart is wrong after %d steps", finished)
							}
						}
						return nil
					})
				}
				return 0, g.Wait()
			})
			r.wantEnd("SUCCEEDED", "", "")
		})
	}
}
