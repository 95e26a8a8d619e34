package taskcmd

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/fanout"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// finishedStates are the states in which a task can be deleted.
var finishedStates = taskStates[4:]

func taskDeleteCommand(a *app.App) *cobra.Command {
	var ids []uint64
	f := new(bulkFlags)
	return a.Command(app.Spec{
		Use: "delete ID… | FLAGS", Short: "Delete the records of finished tasks, by id or by filter",
		Long: `Delete the records of the finished tasks with the given ids, or of all finished tasks that
match the flags, also from the archive. Their child tasks are deleted with them, in any queue.
Their idempotency keys stay until they expire, or until taskraft task release-key frees them.

With flags, the matches are counted first, and on a terminal you are asked to confirm. A task
that finishes after the count stays. The number of deleted tasks is printed. If some cannot
be deleted yet, the others are deleted and the exit code is 6. The deletion stops with the
command: after an interruption, run it again.

A deletion runs no compensation: cancel a DEAD workflow first if it is inside a saga. A child
task that is unfinished, or DEAD inside a saga, prevents the deletion.`,
		Example: "  taskraft task delete 1042\n  taskraft task delete --label tenant=7 --dry-run\n  taskraft task delete --queue mail --state dead --until 7d --yes",
		Rows:    slices.Concat(f.rows(finishedStates, "all finished tasks in the cluster, including archived ones"), a.DataRows()),
		Args: func(_ *cobra.Command, args []string) (bad []settings.Problem) {
			ids, bad = f.parseIDs(args, "taskraft task delete 1042")
			return bad
		},
		Check: f.check,
		Run: func(ctx context.Context, _ []string) error {
			if err := f.resolveName(ctx, a, ids); err != nil {
				return err
			}
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
				if len(ids) == 0 {
					return deleteMatches(ctx, a, c, f)
				}
				failures := fanout.Failures{App: a, ArgCount: len(ids), Noun: "task"}
				related, _ := readRelations(ctx, a, c, ids) // the calls report the cause
				calls := deletionCalls(a, c, len(ids), func(id uint64, err error) error {
					if related.hasParents(id) && exit.HasReason(err, reason.Forgotten) {
						err = nil // the command has deleted the task together with its workflow or broadcast
					}
					if err == nil {
						a.Info("task %d deleted", id)
					}
					return failures.Add(ctx, id, err)
				})
				calls.Conflict = related.conflicts(ids, taskRelations.mayDescend)
				return failures.Result(calls.Run(ctx, a, slices.Values(ids)))
			})
		},
	})
}

// deletionCalls returns the calls that delete about count tasks by id.
func deletionCalls(a *app.App, c *client.Client, count int, report func(id uint64, err error) error) fanout.Calls[uint64, struct{}] {
	groups := newChangeGroups(a, c, client.Action{Kind: taskraftv1.TaskAction_ACTION_DELETE}, count)
	calls := fanout.WithoutResult(a, c.Delete, report)
	deleteAlone := calls.Call
	calls.Call = func(ctx context.Context, id uint64) (struct{}, error) {
		if t, err := groups.try(ctx, id); t != nil || err != nil {
			return struct{}{}, err
		}
		return deleteAlone(ctx, id)
	}
	return calls
}
