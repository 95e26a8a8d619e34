package workercmd

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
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
// for each worker in turn.
func drainWorkers(ctx context.Context, a *app.App, c *client.Client, ids []string, do func(*client.Client, context.Context, string) (*taskraftv1.Worker, error), wait bool, waitTimeout time.Duration) error {
	workers := make([]*taskraftv1.Worker, len(ids))
	for i, id := range ids {
		callCtx, cancel := a.CallContext(ctx)
		w, err := do(c, callCtx, id)
		cancel()
		if err != nil {
			return err
		}
		workers[i] = w
	}
	ctx, cancel := app.WithWaitLimit(ctx, waitTimeout)
	defer cancel()
	list := newWorkerList(a)
	for _, w := range workers {
		if wait {
			var err error
			if w, err = awaitDrained(ctx, a, c, w); err != nil {
				return errors.Join(list.Close(), err)
			}
		}
		if err := list.Add(w); err != nil {
			return err
		}
	}
	return list.Close()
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
				for _, id := range args {
					callCtx, cancel := a.CallContext(ctx)
					err := c.RemoveWorker(callCtx, id, force)
					cancel()
					if err != nil {
						return err
					}
				}
				a.Info("%s removed", phrase.Plural(len(args), "worker"))
				return nil
			})
		},
	})
}
