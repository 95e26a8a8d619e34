package taskcmd

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/internal/input/tasklimit"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// changeFlags are the flags that set new options for existing tasks.
type changeFlags struct {
	changes     client.Changes
	priority    int32
	prioritySet bool
}

func (f *changeFlags) rows() settings.Table {
	c := &f.changes
	return settings.Table{
		{Flag: "now", Value: settings.Switch(&c.RunNow), Doc: "run now: end the delay or the retry backoff"},
		{Flag: "delay", Arg: "DURATION", Value: app.DelayValue{P: &c.Delay, Now: &c.RunNow}, Doc: "start this long from now; 0s or less means now", Example: "10m"},
		{Flag: "at", Arg: "TIME", Value: settings.Time(&c.RunAt), Doc: "start at this time", Example: "2026-01-31T09:00:00Z"},
		{Flag: "priority", Arg: "N", Value: settings.Int(&f.priority, tasklimit.MinPriority, tasklimit.MaxPriority, &f.prioritySet), Doc: "new priority from -100 to 100; higher runs first", Example: "10"},
		{Flag: "to-queue", Arg: "QUEUE", Narrows: true, Value: settings.Text(&c.Queue, app.CheckQueue), Doc: "move to this queue"},
		{Flag: "timeout", Arg: "DURATION", Value: settings.Duration(&c.Timeout, tasklimit.MinTimeout, tasklimit.MaxTimeout), Doc: "new timeout for each attempt", Example: "5m"},
		{Flag: "max-attempts", Arg: "N", Value: settings.Int(&c.MaxAttempts, tasklimit.MinMaxAttempts, tasklimit.MaxMaxAttempts, nil), Doc: "new number of attempts, including those that have failed"},
	}
}

// keepStartTimeRow returns the setting for --keep-start, which only a retry accepts.
func (f *changeFlags) keepStartTimeRow() *settings.Row {
	return &settings.Row{Flag: "keep-start", Value: settings.Switch(&f.changes.KeepStart), Doc: "a task that has never started keeps a start time that is still ahead (the default; --now overrides it)"}
}

func (f *changeFlags) toChanges() client.Changes {
	c := f.changes
	if f.prioritySet {
		c.Priority = &f.priority
	}
	return c
}

func (f *changeFlags) check() []settings.Problem {
	c := f.changes
	if c.KeepStart && (c.RunNow || c.Delay != 0 || !c.RunAt.IsZero()) {
		return []settings.Problem{{Where: "--keep-start", Problem: "given together with a new start time", Do: "choose one"}}
	}
	if (c.RunNow && (c.Delay != 0 || !c.RunAt.IsZero())) || (c.Delay != 0 && !c.RunAt.IsZero()) {
		return []settings.Problem{{Where: "--now, --delay, --at", Problem: "more than one start time", Want: "one of them", Do: "choose one"}}
	}
	return nil
}

// isOnCommandLine reports whether a flag appears on the command line, even with an invalid value.
func isOnCommandLine(a *app.App, row *settings.Row) bool {
	return slices.ContainsFunc(a.Args, func(arg string) bool { return arg == "--"+row.Flag || strings.HasPrefix(arg, "--"+row.Flag+"=") })
}

func taskUpdateCommand(a *app.App) *cobra.Command {
	var ids []uint64
	changes, bulk := new(changeFlags), &bulkFlags{canMove: true}
	options := changes.rows()
	return a.Command(app.Spec{
		Use: "update ID… | FLAGS", Short: "Run waiting tasks now, or change their time, priority or queue",
		Long: `Change the SCHEDULED or READY tasks with the given ids, or all that match the filter flags.
A task keeps its id, and every option that you do not name. --now ends a delay or a retry
backoff, but the task still waits for its dependencies and for its queue's limits.

With a filter, the number of matches is shown first, and on a terminal you are asked to
confirm. --dry-run lists them. The number of updated tasks is printed.`,
		Example: `  taskraft task update 1042 --now --priority 100
  taskraft task update --queue mail --label tenant=7 --to-queue slow --dry-run
  taskraft task update --queue mail --scheduled-for retry --now --yes`,
		Rows: slices.Concat(options, bulk.rows(taskStates[:2], "all waiting tasks in the cluster"), a.DataRows()),
		Args: func(_ *cobra.Command, args []string) (bad []settings.Problem) {
			ids, bad = bulk.parseIDs(args, "taskraft task update 1042 --now")
			return bad
		},
		Check: func() []settings.Problem {
			// Report a command that changes nothing. Skip that if a flag other than --now is
			// present, because such a flag either changes something or has already been reported as
			// invalid.
			if changes.toChanges() == (client.Changes{}) && !slices.ContainsFunc(options[1:], func(r *settings.Row) bool { return isOnCommandLine(a, r) }) {
				return []settings.Problem{{Where: "task update", Problem: "nothing is changed", Want: "at least one new option", Do: "for example --now, --priority 10 or --to-queue NAME"}}
			}
			return append(changes.check(), bulk.check()...)
		},
		Run: func(ctx context.Context, _ []string) error {
			if err := bulk.resolveName(ctx, a, ids); err != nil {
				return err
			}
			requested := changes.toChanges()
			if len(ids) > 0 {
				action := client.Action{Kind: taskraftv1.TaskAction_ACTION_UPDATE, Changes: requested}
				return taskChange{action: action, call: func(ctx context.Context, c *client.Client, id uint64) (*taskraftv1.Task, error) {
					ctx, cancel := a.CallContext(ctx)
					defer cancel()
					return c.Update(ctx, id, requested)
				}}.run(ctx, a, ids)
			}
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
				warnAboutMatches(ctx, a, c, bulk.filterExpr(), taskStates[:2], requested.Queue)
				op := bulkOperation{
					confirmFlags: bulk.confirmFlags, noun: "matching task", verb: "update", pastVerb: "updated",
					action: client.Action{Kind: taskraftv1.TaskAction_ACTION_UPDATE, Filter: bulk.filterExpr(), Changes: requested},
					count:  func(ctx context.Context) (uint64, error) { return c.CountUpdate(ctx, bulk.filterExpr(), requested) },
					start: func(ctx context.Context, filter string) (uint64, uint64, error) {
						return c.UpdateAll(ctx, filter, requested)
					},
				}
				return op.run(ctx, a, c)
			})
		},
	})
}
