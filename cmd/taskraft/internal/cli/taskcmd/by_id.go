package taskcmd

import (
	"context"
	"errors"
	"slices"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/fanout"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// taskCall reads or changes a task, and returns its record.
type taskCall func(context.Context, *client.Client, uint64) (*taskraftv1.Task, error)

// taskReport receives the result of a taskCall. An error stops the command.
type taskReport = func(id uint64, t *taskraftv1.Task, err error) error

// printTasks prints the results that produce reports for count ids, and continues after errors. It
// prints a single task in full, and several tasks as a list.
func printTasks(ctx context.Context, a *app.App, count int, produce func(taskReport) error) error {
	if count == 1 {
		return produce(func(_ uint64, t *taskraftv1.Task, err error) error {
			if t == nil {
				return err
			}
			return errors.Join(taskview.PrintTask(a, t), err)
		})
	}
	list := taskview.NewTaskList(a)
	failures := fanout.Failures{App: a, ArgCount: count, Noun: "task"}
	err := produce(func(id uint64, t *taskraftv1.Task, err error) error {
		err = failures.Add(ctx, id, err)
		if t == nil || err != nil {
			return err
		}
		return list.Add(t)
	})
	return failures.Result(errors.Join(list.Close(), err))
}

// taskChange describes a change to tasks by id.
type taskChange struct {
	call    taskCall // runs concurrently for unrelated tasks
	toQueue string   // the queue to which the tasks move, if any
	// explain may print a remark about a changed task. It can be nil.
	explain func(id uint64, t *taskraftv1.Task)
}

// run changes the tasks, and prints them.
func (change taskChange) run(ctx context.Context, a *app.App, ids []uint64) error {
	return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		warnAboutMove(ctx, a, c, ids, change.toQueue)
		return printTasks(ctx, a, len(ids), func(report taskReport) error {
			return fanout.Calls[uint64, *taskraftv1.Task]{
				Conflict: readConflicts(ctx, a, c, ids, taskRelations.mayInteract),
				Call:     func(ctx context.Context, id uint64) (*taskraftv1.Task, error) { return change.call(ctx, c, id) },
				Report: func(id uint64, t *taskraftv1.Task, err error) error {
					if err == nil && change.explain != nil {
						change.explain(id, t)
					}
					return report(id, t, err)
				},
			}.Run(ctx, a, slices.Values(ids))
		})
	})
}
