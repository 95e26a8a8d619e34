package batchcmd

import (
	"cmp"
	"context"
	"errors"
	"os/exec"
	"regexp"
	"slices"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskcmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// jobsKeyPattern matches the concurrency key of a run with --jobs. Setting the queue's limit for
// that key overrides --jobs.
var jobsKeyPattern = regexp.MustCompile(`\d:run-[0-9a-f]{8}$`)

func batchSetCommand(a *app.App) *cobra.Command {
	var ids []uint64
	var jobs int
	rows := settings.Table{{Flag: "jobs", Short: "j", Arg: "N", Value: settings.Int(&jobs, 1, 1<<30, nil), Doc: "run at most N tasks at a time, across all workers"}}
	return a.Command(app.Spec{
		Use: "set ID --jobs N [flags]", Short: "Change the concurrency limit of a run",
		Long:    "Change the concurrency limit of a run that was started with --jobs. Running tasks continue.",
		Example: "  taskraft batch set 7 --jobs 16",
		Rows:    slices.Concat(rows, a.Config.ClientRows()),
		Args:    batchIDArg(&ids, "batch set"),
		Run: func(ctx context.Context, _ []string) error {
			if jobs == 0 {
				return exit.With(exit.Usage, "add --jobs N", "there is nothing to change")
			}
			return withParts(ctx, a, ids[0], func(ctx context.Context, c *client.Client, parts Parts) error {
				if parts.Sum().GetState() != taskraftv1.BatchState_BATCH_RUNNING {
					return exit.With(exit.Conflict, "", "batch %d is not running", ids[0])
				}
				ctx, cancel := a.CallContext(ctx)
				defer cancel()
				return setJobs(ctx, a, c, parts, jobs)
			})
		},
	})
}

// lookupConcurrencyKey returns the queue of a run, and the concurrency key that enforces its --jobs. key
// is "" if the run has no such limit.
func lookupConcurrencyKey(ctx context.Context, c *client.Client, parts Parts) (queue, key string, err error) {
	t, err := c.Get(ctx, parts[len(parts)-1].GetFirstTask())
	if jobsKeyPattern.MatchString(t.GetSpec().GetConcurrencyKey()) {
		key = t.GetSpec().GetConcurrencyKey()
	}
	return cmp.Or(t.GetSpec().GetQueue(), "default"), key, err
}

func setJobs(ctx context.Context, a *app.App, c *client.Client, parts Parts, jobs int) error {
	queue, key, err := lookupConcurrencyKey(ctx, c, parts)
	if err != nil {
		return err
	}
	if key == "" {
		return exit.With(exit.Conflict, "limit its whole queue with taskraft queue set "+queue+" --max-running N", "batch %d was started without --jobs, so it has no limit to change", parts[0].GetId())
	}
	if _, err := c.UpdateQueue(ctx, queue, client.QueueSettings{KeyLimits: map[string]uint32{key: uint32(jobs)}}); err != nil {
		return err
	}
	a.Info("batch %d: at most %s at a time", parts[0].GetId(), phrase.Plural(jobs, "task"))
	WarnOfMissingSlots(ctx, a, c, queue, jobs)
	return nil
}

// ResetJobs undoes `batch set --jobs`, which stores a limit for the run's concurrency key in the
// queue's settings. A queue can store only a limited number of such limits.
func ResetJobs(ctx context.Context, a *app.App, c *client.Client, parts Parts) {
	ctx, cancel := a.CallContext(ctx)
	defer cancel()
	queue, key, _ := lookupConcurrencyKey(ctx, c, parts)
	if key == "" {
		return
	}
	if q, _ := c.Queue(ctx, queue, client.WithLinearizable()); q.GetSettings().GetKeyLimits()[key] == 0 {
		return
	}
	if _, err := c.UpdateQueue(ctx, queue, client.QueueSettings{KeyLimits: map[string]uint32{key: 0}}); err != nil {
		a.Warn("the queue keeps the changed --jobs: remove it with taskraft queue set %s --key-limit %s=0: %v", queue, key, err)
	}
}

// WarnOfMissingSlots prints a notice if the queue's workers have fewer slots in total than jobs,
// the value of --jobs. It also warns if no worker serves the queue and its name is a program in
// PATH, because the user then probably meant GNU parallel's -q. It prints nothing if the token may
// not list workers.
func WarnOfMissingSlots(ctx context.Context, a *app.App, c *client.Client, queue string, jobs int) {
	_, lookPathErr := exec.LookPath(queue)
	if jobs < 2 && lookPathErr != nil {
		return
	}
	ctx, cancel := a.CallContext(ctx)
	defer cancel()
	workers, err := c.Workers(ctx, false, client.WithLinearizable())
	slots := 0
	for _, w := range workers {
		serves := slices.ContainsFunc(w.GetQueues(), func(q *taskraftv1.QueueWeight) bool { return q.GetQueue() == queue })
		if serves && w.GetState() == taskraftv1.WorkerState_WORKER_ONLINE && (len(w.GetKinds()) == 0 || slices.Contains(w.GetKinds(), taskcmd.ProgramKind)) {
			slots += int(w.GetSlots())
		}
	}
	if slots > 0 && slots < jobs {
		a.Info("taskraft: --jobs exceeds the %s of the queue's workers: add workers, or start them with more --slots", phrase.Plural(slots, "slot"))
	} else if slots == 0 && errors.Join(err, lookPathErr) == nil {
		a.Warn("no worker serves the queue %s: %s", queue, app.QuoteAdvice)
	}
}
