package taskcmd

import (
	"cmp"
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
	call taskCall // runs concurrently for unrelated tasks
	// action has the same effect as call, for a group of tasks. Its Kind is unset if no action has that
	// effect, but its Changes are always those of call.
	action client.Action
	// findDone returns a task's record if an earlier call has already made the change to it. It returns
	// neither a record nor an error if the task still needs the change. It can be nil.
	findDone taskCall
	// explain may print a remark about a changed task. It can be nil.
	explain func(id uint64, t *taskraftv1.Task)
}

// run changes the tasks in the order of ids, and prints them.
func (change taskChange) run(ctx context.Context, a *app.App, ids []uint64) error {
	return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		var related taskRelations
		if len(ids) > fanout.SerialCalls {
			related, _ = readRelations(ctx, a, c, ids) // the calls report the cause
		}
		return change.runWith(ctx, a, c, ids, related)
	})
}

// runWith is run for a caller that has read the tasks' relations.
func (change taskChange) runWith(ctx context.Context, a *app.App, c *client.Client, ids []uint64, related taskRelations) error {
	warnAboutMove(ctx, a, c, ids, change.action.Changes.Queue)
	return printTasks(ctx, a, len(ids), func(report taskReport) error {
		return fanout.Calls[uint64, *taskraftv1.Task]{
			Conflict: related.conflicts(ids, taskRelations.mayInteract),
			Call:     change.newCall(a, c, len(ids)),
			Report: func(id uint64, t *taskraftv1.Task, err error) error {
				if err == nil && change.explain != nil {
					change.explain(id, t)
				}
				return report(id, t, err)
			},
		}.Run(ctx, a, slices.Values(ids))
	})
}

// newCall returns the function that changes one of count tasks, in a group or else with its own call.
func (change taskChange) newCall(a *app.App, c *client.Client, count int) func(context.Context, uint64) (*taskraftv1.Task, error) {
	groups := newChangeGroups(a, c, change.action, count)
	return func(ctx context.Context, id uint64) (*taskraftv1.Task, error) {
		if change.findDone != nil {
			if t, err := change.findDone(ctx, c, id); t != nil || err != nil {
				return t, err
			}
		}
		switch t, err := groups.try(ctx, id); {
		case err != nil:
			return nil, err
		case t != nil:
			return withRecord(ctx, a, c, t), nil
		}
		return change.call(ctx, c, id)
	}
}

// withRecord reads the record of a changed task for which the response has had no room. The change has
// taken effect, so after an error it returns t, which has only an id.
func withRecord(ctx context.Context, a *app.App, c *client.Client, t *taskraftv1.Task) *taskraftv1.Task {
	if t.GetSpec() != nil {
		return t
	}
	ctx, cancel := a.CallContext(ctx)
	defer cancel()
	record, _ := c.Get(ctx, t.GetId(), client.WithLinearizable())
	return cmp.Or(record, t)
}
