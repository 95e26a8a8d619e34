package taskcmd

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// unfinishedStates are the states in which a task can be cancelled.
var unfinishedStates = taskStates[:4]

// stopVerb holds what differs between `task cancel` and `task kill`.
type stopVerb struct {
	action         taskraftv1.TaskAction
	verb, pastVerb string
	byID           func(c *client.Client, ctx context.Context, id uint64, reason string) (taskraftv1.Outcome, *taskraftv1.Task, error)
	byFilter       func(c *client.Client, ctx context.Context, filter, reason string) (sweep, count uint64, err error)
}

func taskCancelCommand(a *app.App) *cobra.Command {
	return stopCommand(a, stopVerb{taskraftv1.TaskAction_ACTION_CANCEL, "cancel", "cancelled", (*client.Client).Cancel, (*client.Client).CancelAll}, app.Spec{
		Use: "cancel ID… | FLAGS", Short: "Cancel tasks by id or by filter, including running ones",
		Long: `Cancel the tasks with the given ids, or all unfinished tasks that match the flags. Running
tasks are asked to stop. The matches are counted first, with the dependents and child tasks
that are cancelled with them, and on a terminal you are asked to confirm. Only the counted
tasks are cancelled, and none of them starts afterwards. The number of cancelled tasks is
printed.

A workflow that is inside a saga runs once more, only to compensate. So does a DEAD one
that you cancel by its id. To stop without compensating, use taskraft task kill.`,
		Example: "  taskraft task cancel 1042 --reason 'wrong input'\n  taskraft task cancel --queue mail --label tenant=7 \\\n    --state scheduled,ready --yes",
	})
}

func taskKillCommand(a *app.App) *cobra.Command {
	return stopCommand(a, stopVerb{taskraftv1.TaskAction_ACTION_KILL, "kill", "killed", (*client.Client).Kill, (*client.Client).KillAll}, app.Spec{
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
	f := new(bulkFlags)
	rows := settings.Table{{Flag: "reason", Arg: "TEXT", Whole: true, Value: settings.Text(&reason, nil), Doc: "reason to record on the task"}}
	spec.Rows = slices.Concat(f.rows(unfinishedStates, "all unfinished tasks in the cluster"), rows, a.DataRows())
	spec.Args = func(_ *cobra.Command, args []string) (bad []settings.Problem) {
		ids, bad = f.parseIDs(args, "taskraft task "+v.verb+" 1042")
		return bad
	}
	spec.Check = f.check
	spec.Run = func(ctx context.Context, _ []string) error {
		if err := f.resolveName(ctx, a, ids); err != nil {
			return err
		}
		if len(ids) > 0 {
			return stopEach(ctx, a, v, ids, reason)
		}
		return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
			op := bulkOperation{
				confirmFlags: f.confirmFlags, noun: "matching task", verb: v.verb, pastVerb: v.pastVerb,
				action: client.Action{Kind: v.action, Filter: f.filterExpr()},
				count:  func(ctx context.Context) (uint64, error) { return c.CountLive(ctx, f.filterExpr()) },
				start: func(ctx context.Context, filter string) (uint64, uint64, error) {
					return v.byFilter(c, ctx, filter, reason)
				},
			}
			return op.run(ctx, a, c)
		})
	}
	return a.Command(spec)
}

// stopEach cancels or kills tasks by id, and prints them.
func stopEach(ctx context.Context, a *app.App, v stopVerb, ids []uint64, reason string) error {
	return taskChange{action: client.Action{Kind: v.action, Reason: reason}, call: func(ctx context.Context, c *client.Client, id uint64) (*taskraftv1.Task, error) {
		ctx, cancel := a.CallContext(ctx)
		defer cancel()
		outcome, t, err := v.byID(c, ctx, id, reason)
		if err == nil && outcome == taskraftv1.Outcome_ALREADY_TERMINAL {
			err = exit.With(exit.Conflict, fmt.Sprintf("taskraft task get %d", id), "task %d has already finished: %s", id, t.GetState())
		}
		return t, err
	}}.run(ctx, a, ids)
}

// QueuePurgeCommand returns `taskraft queue purge`.
func QueuePurgeCommand(a *app.App) *cobra.Command {
	var name string
	var running bool
	var confirm confirmFlags
	rows := settings.Table{{Flag: "running", Value: settings.Switch(&running), Doc: "also cancel running tasks"}}
	return a.Command(app.Spec{
		Use: "purge QUEUE [flags]", Short: "Cancel all waiting tasks in a queue",
		Long: `Cancel all waiting tasks in a queue, with the reason "purged". The tasks are counted first,
with the dependents and child tasks that are cancelled with them, and on a terminal you are
asked to confirm. Only the counted tasks are cancelled, and none of them starts afterwards.
The number of cancelled tasks is printed.

A workflow that is inside a saga runs once more, only to compensate. To stop without
compensating, use taskraft task kill --queue QUEUE.`,
		Example: "  taskraft queue purge mail\n  taskraft queue purge mail --running --yes",
		Rows:    slices.Concat(rows, confirm.rows(), a.DataRows()),
		Args: func(cmd *cobra.Command, args []string) []settings.Problem {
			name = strings.Join(args, " ")
			return app.QueueArgs("purge", 1)(cmd, args)
		},
		Run: func(ctx context.Context, _ []string) error {
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
				states := unfinishedStates[:2]
				if running {
					states = unfinishedStates
				}
				op := bulkOperation{
					confirmFlags: confirm, noun: "task of " + name, plural: "tasks of " + name, verb: "cancel", pastVerb: "cancelled",
					action: client.Action{Kind: taskraftv1.TaskAction_ACTION_CANCEL, Filter: client.TaskFilter{Queue: name, States: states}.String()},
					count:  func(ctx context.Context) (uint64, error) { return c.CountPurge(ctx, name, running) },
					start: func(ctx context.Context, filter string) (uint64, uint64, error) {
						return c.CancelAll(ctx, filter, "purged")
					},
				}
				return op.run(ctx, a, c)
			})
		},
	})
}
