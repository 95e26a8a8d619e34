package workercmd

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/fanout"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// drainPollInterval is how often --wait polls a draining worker.
const drainPollInterval = 200 * time.Millisecond

func workerDrainCommand(a *app.App) *cobra.Command {
	var undo, wait bool
	var waitTimeout time.Duration
	rows := settings.Table{
		{Flag: "undo", Value: settings.Switch(&undo), Doc: "resume assigning tasks to the workers"},
		{Flag: "wait", Value: settings.Switch(&wait), Doc: "wait until the workers have no running tasks"},
		app.WaitRow(&waitTimeout),
	}
	return a.Command(app.Spec{
		Use: "drain WORKER… [flags]", Short: "Stop assigning tasks to workers, and let running tasks finish",
		Long: `Stop assigning tasks to workers. The workers finish their running tasks and stay connected.
Draining applies to the worker id, and lasts across restarts of the worker and the masters
until you use --undo. A drained worker still receives broadcasts.`,
		Example: "  taskraft worker drain w1 --wait --for 10m && ssh w1 reboot",
		Rows:    slices.Concat(rows, a.DataRows()), Args: workerArgs("drain", 1000),
		Check: func() []settings.Problem {
			if undo && wait {
				return []settings.Problem{{Where: "--wait", Problem: "given together with --undo", Want: "one of them", Do: "choose one"}}
			}
			return nil
		},
		Run: func(ctx context.Context, args []string) error {
			do := (*client.Client).DrainWorker
			if undo {
				do = (*client.Client).UndrainWorker
			}
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
				return drainWorkers(ctx, a, c, args, do, wait, waitTimeout)
			})
		},
	})
}

// drainWorkers calls do, which drains or undrains, for every worker first. With wait, it then waits
// for each worker in turn. After an error it lists the workers that it has changed, without waiting.
func drainWorkers(ctx context.Context, a *app.App, c *client.Client, ids []string, do func(*client.Client, context.Context, string) (*taskraftv1.Worker, error), wait bool, waitTimeout time.Duration) error {
	var workers []*taskraftv1.Worker
	drainErr := fanout.Calls[string, *taskraftv1.Worker]{
		Call: fanout.WithTimeout(a, func(ctx context.Context, id string) (*taskraftv1.Worker, error) { return do(c, ctx, id) }),
		Report: func(_ string, w *taskraftv1.Worker, err error) error {
			if err == nil {
				workers = append(workers, w)
			}
			return err
		},
	}.Run(ctx, a, slices.Values(ids))
	ctx, cancel := app.WithWaitLimit(ctx, waitTimeout)
	defer cancel()
	list := newWorkerList(a)
	for _, w := range workers {
		if wait && drainErr == nil {
			var err error
			if w, err = awaitDrained(ctx, a, c, w); err != nil {
				return errors.Join(list.Close(), err)
			}
		}
		if err := list.Add(w); err != nil {
			return err
		}
	}
	return list.CloseAfter(drainErr)
}

// awaitDrained waits until the worker holds no tasks. A worker whose session has expired holds
// none.
func awaitDrained(ctx context.Context, a *app.App, c *client.Client, w *taskraftv1.Worker) (*taskraftv1.Worker, error) {
	ticker := time.NewTicker(drainPollInterval)
	defer ticker.Stop()
	id := w.GetWorkerId()
	for w.GetHeld() > 0 {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			try := "taskraft worker get " + id
			if errors.Is(context.Cause(ctx), app.ErrInterrupted) {
				return nil, &exit.Failure{Code: exit.Interrupted, Err: errors.New("stopped waiting: worker " + id + " is still draining"), Try: try}
			}
			return nil, exit.With(exit.Deadline, try, "worker %s still holds %s", id, phrase.Plural(int(w.GetHeld()), "task"))
		}
		callCtx, cancel := a.CallContext(ctx)
		current, err := c.Worker(callCtx, id)
		cancel()
		switch {
		case err == nil:
			w = current
		case ctx.Err() == nil:
			return nil, err
		}
	}
	return w, nil
}

func workerRemoveCommand(a *app.App) *cobra.Command {
	var force bool
	rows := settings.Table{{Flag: "force", Value: settings.Switch(&force), Doc: "remove the worker even if it has running tasks, which return to their places in the queue"}}
	return a.Command(app.Spec{
		Use: "remove WORKER… [flags]", Short: "Remove workers and permanently reject their current processes",
		Long: `Close workers' sessions and permanently reject their current processes. A process that is
still running exits automatically. A new process can reuse the same id. Use this for a
machine that is permanently gone, instead of waiting for its TTL to expire.`,
		Example: "  taskraft worker drain w1 --wait && taskraft worker remove w1",
		Rows:    slices.Concat(rows, a.DataRows()), Args: workerArgs("remove", 1000),
		Run: func(ctx context.Context, args []string) error {
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
				var removed []string
				remove := func(ctx context.Context, id string) error { return c.RemoveWorker(ctx, id, force) }
				err := fanout.WithoutResult(a, remove, func(id string, err error) error {
					if err == nil {
						removed = append(removed, id)
					}
					return err
				}).Run(ctx, a, slices.Values(args))
				switch {
				case err == nil:
					a.Info("%s removed", phrase.Plural(len(removed), "worker"))
				case len(removed) > 0:
					a.Info("%s removed: %s", phrase.Plural(len(removed), "worker"), strings.Join(removed, ", "))
				}
				return err
			})
		},
	})
}
