package taskcmd

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/fanout"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskarg"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskview"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskwait"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// taskStates are the values of --state.
var taskStates = []string{"SCHEDULED", "READY", "RUNNING", "STOPPING", "SUCCEEDED", "DEAD", "CANCELLED"}

// Command returns `taskraft task`.
func Command(a *app.App) *cobra.Command {
	return a.Group("task", "List, inspect, wait for, update, cancel, retry and delete tasks",
		taskListCommand(a), taskGetCommand(a), taskWaitCommand(a), taskResultCommand(a), taskLogsCommand(a), taskHistoryCommand(a),
		taskSignalCommand(a), taskAskCommand(a), taskValueCommand(a), taskUpdateCommand(a), taskCancelCommand(a), taskKillCommand(a), taskRetryCommand(a), taskDeleteCommand(a),
		taskReleaseKeyCommand(a))
}

func taskListCommand(a *app.App) *cobra.Command {
	f := new(filterFlags)
	var limit int
	rows := settings.Table{
		{Flag: "limit", Arg: "N", Default: "100", Value: settings.Int(&limit, 0, 1<<40, nil), Doc: "maximum number of tasks to list; 0 for all"},
	}
	return a.Command(app.Spec{
		Use: "list [flags]", Short: "List tasks, newest first",
		Long: `List the tasks that match all of the given flags, newest first, including archived tasks.
--text reads the tasks that the other flags select, so narrow them with --queue or --since.
Every other filter uses an index.`,
		Example: "  taskraft task list --state dead --queue mail\n  taskraft task list --label tenant=7 --since 1h\n  taskraft task list --text ada@example.org --since 21d\n  taskraft task list -o name --limit 0 | wc -l",
		Rows:    slices.Concat(f.rows(taskStates), rows, a.DataRows()), Check: f.check,
		Run: func(ctx context.Context, _ []string) error {
			return a.WithRead(ctx, func(ctx context.Context, c *client.Client) error {
				return listTasks(ctx, a, c, f, limit)
			})
		},
	})
}

// listTasks prints up to limit tasks.
func listTasks(ctx context.Context, a *app.App, c *client.Client, f *filterFlags, limit int) error {
	list := taskview.NewTaskList(a)
	more, _, err := searchTasks(ctx, a, c, client.Search{Filter: f.String()}, limit, list.Add)
	if err != nil {
		return errors.Join(list.Close(), err)
	}
	if more {
		defer a.ReportLimit(limit)
	}
	if list.Count() == 0 && a.Printer().IsHumanReadable() {
		a.Info("no tasks")
		if queue := f.filter.Queue; queue != "" && a.CatchUp(ctx, c) { // without a leader, UnknownQueueWarning would block
			if note := taskview.UnknownQueueWarning(ctx, a, c, queue); note != "" {
				a.Warn("%s", note)
			}
		}
	}
	return list.Close()
}

func taskGetCommand(a *app.App) *cobra.Command {
	var stale bool
	var ids []uint64
	selector := new(taskSelector)
	rows := settings.Table{{Flag: "stale", Value: settings.Switch(&stale), Doc: "allow a possibly stale read from any master"}}
	return a.Command(app.Spec{
		Use: "get ID… [flags]", Short: "Show tasks with their attempts, payload and result",
		Example: "  taskraft task get 1042\n  taskraft task get 1042 -o json | jq -r .state\n  taskraft task get --request-id order-17",
		Rows:    slices.Concat(rows, selector.rows(), a.DataRows()),
		Args:    selector.args(&ids, taskarg.IDArgs(&ids, "taskraft task get 1042")),
		Run: func(ctx context.Context, _ []string) error {
			var opts []client.ReadOption
			if stale {
				opts = append(opts, client.WithStale())
			}
			get := func(ctx context.Context, c *client.Client, id uint64) (*taskraftv1.Task, error) {
				return selector.get(ctx, a, c, id, opts...)
			}
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
				if len(ids) == 1 && a.Printer().IsHumanReadable() {
					return printWithEvents(ctx, a, c, ids[0], get)
				}
				return getEach(ctx, a, c, ids, get)
			})
		},
	})
}

// getEach reads the tasks, and prints them. It downloads the large values of one task at a time, to
// bound its memory.
func getEach(ctx context.Context, a *app.App, c *client.Client, ids []uint64, get taskCall) error {
	return printTasks(ctx, a, len(ids), func(report taskReport) error {
		return fanout.Calls[uint64, *taskraftv1.Task]{
			ReadOnly: true,
			Call:     func(ctx context.Context, id uint64) (*taskraftv1.Task, error) { return get(ctx, c, id) },
			Report: func(id uint64, t *taskraftv1.Task, err error) error {
				if err == nil {
					t, err = taskview.LoadBlobsForStructuredOutput(ctx, a, c, t)
				}
				return report(id, t, err)
			},
		}.Run(ctx, a, slices.Values(ids))
	})
}

// uniqueKeyRow returns the setting for --unique, which selects a task by its unique key.
func uniqueKeyRow(key *string) *settings.Row {
	return &settings.Row{Flag: "unique", Arg: "KEY", Value: settings.Text(key, nil), Doc: "instead of an ID: the unfinished task that was submitted with this unique key", Example: "order-17"}
}

// keyScopeRows returns the settings that select among the tasks that have the key of a flag.
func keyScopeRows(scope *client.KeyScope, flag string) settings.Table {
	return settings.Table{
		{Flag: "queue", Arg: "QUEUE", Value: settings.Text(&scope.Queue, app.CheckQueue), Doc: "with " + flag + ": the task's queue, if several queues use the key"},
		{Flag: "kind", Arg: "KIND", Value: settings.Text(&scope.Kind, nil), Doc: "with " + flag + ": the task's kind, if several kinds use the key"},
	}
}

// checkKeyScope rejects the flags of keyScopeRows without --unique.
func checkKeyScope(cmd *cobra.Command) []settings.Problem {
	flags := cmd.Flags()
	if flags.Changed("unique") || (!flags.Changed("queue") && !flags.Changed("kind")) {
		return nil
	}
	return []settings.Problem{{Where: "--queue, --kind", Problem: "given without --unique", Do: "remove them: an ID identifies the task"}}
}

func taskWaitCommand(a *app.App) *cobra.Command {
	var ids []uint64
	var waitTimeout time.Duration
	selector := new(taskSelector)
	rows := append(settings.Table{app.WaitRow(&waitTimeout)}, selector.rows()...)
	return a.Command(app.Spec{
		Use: "wait ID… [flags]", Short: "Wait for tasks to finish, and exit with their status",
		Long: `Wait for all of the tasks to finish. The exit code is 0 if all SUCCEEDED, 3 if any is DEAD,
and otherwise 4 if any is CANCELLED.`,
		Example: "  taskraft task wait 1042 --for 10m && echo done",
		Rows:    slices.Concat(rows, a.DataRows()),
		Args:    selector.args(&ids, taskarg.IDArgs(&ids, "taskraft task wait 1042")),
		Run: func(ctx context.Context, _ []string) error {
			ctx, cancel := app.WithWaitLimit(ctx, waitTimeout)
			defer cancel()
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
				if err := selector.resolve(ctx, a, c, ids); err != nil {
					return err
				}
				return printTasks(ctx, a, len(ids), func(report taskReport) error {
					return taskwait.AwaitEach(ctx, a, c, ids, func(id uint64, t *taskraftv1.Task, err error) error {
						if err != nil {
							return report(id, nil, taskwait.WaitError(ctx, err, id))
						}
						return report(id, t, taskwait.StateError(t))
					})
				})
			})
		},
	})
}
