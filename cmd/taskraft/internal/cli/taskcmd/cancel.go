package taskcmd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// unfinishedStates are the states in which a task can be cancelled.
var unfinishedStates = taskStates[:4]

// stopVerb holds what differs between `task cancel` and `task kill`.
type stopVerb struct {
	verb, pastVerb string
	byID           func(c *client.Client, ctx context.Context, id uint64, reason string) (taskraftv1.Outcome, *taskraftv1.Task, error)
	byFilter       func(c *client.Client, ctx context.Context, filter, reason string) (sweep, count uint64, err error)
}

func taskCancelCommand(a *app.App) *cobra.Command {
	return stopCommand(a, stopVerb{"cancel", "cancelled", (*client.Client).Cancel, (*client.Client).CancelAll}, app.Spec{
		Use: "cancel ID… | FLAGS", Short: "Cancel tasks by id or by filter, including running ones",
		Long: `Cancel the tasks with the given ids, or all unfinished tasks that match the flags. Running
tasks are asked to stop. The number of matches is shown first, and on a terminal you are
asked to confirm. Only the tasks that match at that moment are cancelled, and none of them
starts afterwards. The number of cancelled tasks is printed.

A workflow that is inside a saga runs once more, only to compensate. So does a DEAD one
that you cancel by its id. To stop without compensating, use taskraft task kill.`,
		Example: "  taskraft task cancel 1042 --reason 'wrong input'\n  taskraft task cancel --queue mail --label tenant=7 \\\n    --state scheduled,ready --yes",
	})
}

func taskKillCommand(a *app.App) *cobra.Command {
	return stopCommand(a, stopVerb{"kill", "killed", (*client.Client).Kill, (*client.Client).KillAll}, app.Spec{
		Use: "kill ID… | FLAGS", Short: "Move tasks to the dead-letter queue, without compensating",
		Long: `Move the tasks with the given ids, or all unfinished tasks that match the flags, to the
dead-letter queue. They do not run unless they are retried. Running tasks are asked to stop.
With flags, the number of matches is shown first, and on a terminal you are asked to confirm.

Neither a killed workflow nor its child tasks compensate. If a workflow was cancelled but has
not begun to compensate, killing and then retrying it undoes the cancellation.`,
		Example: "  taskraft task kill 1042 --reason 'the address is wrong'\n  taskraft task kill --queue shop --kind order --yes\n  taskraft dead list",
	})
}

// stopCommand completes the spec of a command that stops tasks by id or by filter.
func stopCommand(a *app.App, v stopVerb, spec app.Spec) *cobra.Command {
	var ids []uint64
	var reason string
	var all, skipConfirm bool
	f := new(filterFlags)
	rows := settings.Table{
		{Flag: "reason", Arg: "TEXT", Whole: true, Value: settings.Text(&reason, nil), Doc: "reason to record on the task"},
		{Flag: "all", Value: settings.Switch(&all), Doc: "all unfinished tasks in the cluster"},
		{Flag: "yes", Short: "y", Value: settings.Switch(&skipConfirm), Doc: "do not ask for confirmation"},
	}
	spec.Rows = slices.Concat(f.rows(unfinishedStates), rows, a.DataRows())
	spec.Args = func(_ *cobra.Command, args []string) (bad []settings.Problem) {
		ids, bad = parseIDsOrFlags(args, all || f.table.AnySetByFlag(), "taskraft task "+v.verb+" 1042 (or select tasks with --queue, --label, … or --all)")
		return bad
	}
	spec.Check = f.check
	spec.Run = func(ctx context.Context, _ []string) error {
		if len(ids) > 0 {
			return stopEach(ctx, a, v, ids, reason)
		}
		filter := f.String()
		if filter == "" {
			filter = "id>=1"
		}
		return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
			return runBulkOperation(ctx, a, c, bulkOperation{
				noun: "matching task", verb: v.verb, pastVerb: v.pastVerb, skipConfirm: skipConfirm, waitingFilter: filter,
				count: func(ctx context.Context) (uint64, error) { return c.CountLive(ctx, filter) },
				start: func(ctx context.Context) (uint64, uint64, error) { return v.byFilter(c, ctx, filter, reason) },
			})
		})
	}
	return a.Command(spec)
}

// stopEach cancels or kills tasks by id, and prints them.
func stopEach(ctx context.Context, a *app.App, v stopVerb, ids []uint64, reason string) error {
	return forEachTask(ctx, a, ids, func(ctx context.Context, c *client.Client, id uint64) (*taskraftv1.Task, error) {
		ctx, cancel := a.CallContext(ctx)
		defer cancel()
		outcome, t, err := v.byID(c, ctx, id, reason)
		if err == nil && outcome == taskraftv1.Outcome_ALREADY_TERMINAL {
			err = exit.With(exit.Conflict, fmt.Sprintf("taskraft task get %d", id), "task %d has already finished: %s", id, t.GetState())
		}
		return t, err
	})
}

// QueuePurgeCommand returns `taskraft queue purge`.
func QueuePurgeCommand(a *app.App) *cobra.Command {
	var name string
	var running, skipConfirm bool
	rows := settings.Table{
		{Flag: "running", Value: settings.Switch(&running), Doc: "also cancel running tasks"},
		{Flag: "yes", Short: "y", Value: settings.Switch(&skipConfirm), Doc: "do not ask for confirmation"},
	}
	return a.Command(app.Spec{
		Use: "purge QUEUE [flags]", Short: "Cancel all waiting tasks in a queue",
		Long: `Cancel all waiting tasks in a queue, with the reason "purged". The number of tasks is shown
first, and on a terminal you are asked to confirm. Only the tasks that are waiting at that
moment are cancelled, and none of them starts afterwards. Tasks submitted later are not
affected. The number of cancelled tasks is printed.

A workflow that is inside a saga runs once more, only to compensate. To stop without
compensating, use taskraft task kill --queue QUEUE.`,
		Example: "  taskraft queue purge mail\n  taskraft queue purge mail --running --yes",
		Rows:    slices.Concat(rows, a.Config.ClientRows()),
		Args: func(cmd *cobra.Command, args []string) []settings.Problem {
			name = strings.Join(args, " ")
			return app.QueueArgs("purge", 1)(cmd, args)
		},
		Run: func(ctx context.Context, _ []string) error {
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
				return runBulkOperation(ctx, a, c, bulkOperation{
					noun: "task of " + name, plural: "tasks of " + name, verb: "cancel", pastVerb: "cancelled", skipConfirm: skipConfirm, waitingFilter: "queue=" + name,
					count: func(ctx context.Context) (uint64, error) { return c.CountPurge(ctx, name, running) },
					start: func(ctx context.Context) (uint64, uint64, error) { return c.PurgeQueue(ctx, name, running) },
				})
			})
		},
	})
}

// bulkOperation describes a bulk cancel, retry or update. The masters carry it out in the
// background, and the API calls it a sweep. count returns the number of matching tasks, and start
// starts the operation.
type bulkOperation struct {
	noun, plural   string // plural is needed only if adding an "s" is wrong
	verb, pastVerb string // such as "retry" and "retried"
	skipCondition  string // describes when a matching task is skipped, for messages such as a dry run's
	skipConfirm    bool
	waitingFilter  string // selects the operation's tasks if they can be SCHEDULED, to count them by reason
	count          func(context.Context) (uint64, error)
	start          func(context.Context) (sweep, count uint64, err error)
}

func (s *bulkOperation) formatCount(n uint64) string {
	if n != 1 && s.plural != "" {
		return fmt.Sprintf("%d %s", n, s.plural)
	}
	return phrase.Plural(int(n), s.noun)
}

// runBulkOperation counts the matching tasks and asks for confirmation on a terminal. It then
// starts the operation, waits for the masters to finish it, and prints how many tasks were changed.
func runBulkOperation(ctx context.Context, a *app.App, c *client.Client, s bulkOperation) error {
	callCtx, cancel := a.CallContext(ctx)
	n, err := s.count(callCtx)
	cancel()
	if err != nil {
		return err
	}
	if n > 0 && !s.skipConfirm {
		byReason, err := describeScheduledMatches(ctx, a, c, s.waitingFilter)
		if err != nil {
			return err
		}
		question := fmt.Sprintf("%s %s%s?", s.verb, s.formatCount(n), byReason)
		if !a.Confirm(question) {
			return exit.With(exit.Error, "{same} --yes", "nothing was %s", s.pastVerb)
		}
	}
	var sweep *taskraftv1.Sweep
	var handled uint64
	// Even without matches, a retry brings back the dependents that an interrupted retry has left.
	if isRetry := s.verb == "retry"; n > 0 || isRetry {
		if isRetry {
			callCtx, cancel = a.BulkContext(ctx, n)
		} else {
			callCtx, cancel = a.CallContext(ctx)
		}
		id, matched, err := s.start(callCtx)
		cancel()
		if err != nil {
			return err
		}
		if sweep, err = awaitSweep(ctx, a, c, id, s); err != nil {
			return err
		}
		handled = HandledCount(sweep, matched)
	}
	err = printCount(a, handled)
	a.Info("%s %s", s.formatCount(handled), s.pastVerb)
	switch {
	case sweep.GetEnded() == 0:
	case s.verb == "cancel":
		a.Info("%s had already finished, or been cancelled", s.formatCount(sweep.GetEnded()))
	case s.verb == "update": // do not suggest an update by id, which could move a task out of order
		a.Info("%s skipped: a match is updated unless %s", s.formatCount(sweep.GetEnded()), s.skipCondition)
	default:
		a.Info("%s skipped: for the reason, %s one by its id", s.formatCount(sweep.GetEnded()), s.verb)
	}
	return err
}

// awaitSweep polls the bulk operation (sweep) with the given id until it has finished, and prints
// its progress.
func awaitSweep(ctx context.Context, a *app.App, c *client.Client, id uint64, op bulkOperation) (*taskraftv1.Sweep, error) {
	const pollInterval, progressInterval = 50 * time.Millisecond, 2 * time.Second
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	for printedAt := time.Now(); ; {
		callCtx, cancel := a.CallContext(ctx)
		s, err := c.Sweep(callCtx, id)
		cancel()
		if err != nil || s.GetFinishTime() != nil {
			return s, err
		}
		if time.Since(printedAt) >= progressInterval {
			printedAt = time.Now()
			a.Info("%d of %d %s", s.GetCancelled()+s.GetChanged(), s.GetMatched(), op.pastVerb)
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			a.Info("the cluster continues to %s the remaining tasks", op.verb)
			return nil, ctx.Err()
		}
	}
}

// parseIDsOrFlags parses the arguments of a command that takes either task ids or filter flags, but
// not both. example is the command line to suggest if neither is given.
func parseIDsOrFlags(args []string, hasFilterFlags bool, example string) ([]uint64, []settings.Problem) {
	switch {
	case len(args) > 0 && hasFilterFlags:
		return nil, []settings.Problem{{Where: "argument ID", Problem: "given together with filter flags", Want: "one of them", Do: "choose one"}}
	case len(args) == 0 && !hasFilterFlags:
		return nil, app.MissingArg("ID", example)
	}
	return app.ParseIDs(args)
}
