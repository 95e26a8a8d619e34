package client

import (
	"context"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// ChangeMany applies an action to the tasks of its IDs in one call, and returns the tasks that it has
// changed. A returned task has only its id if it was deleted, or if the records are too large for one
// response. The call requires feature level 8.
//
// ChangeMany skips the retry or deletion of a workflow or a child task. It also skips a task that is
// unknown, archived, in the wrong state, or in a queue that the token may not operate. For each skipped
// id, make the action's own call, such as [Client.Retry]: that call changes the task or explains why it
// cannot. The action must have no Filter.
func (c *Client) ChangeMany(ctx context.Context, a Action) ([]*taskraftv1.Task, error) {
	const op = "change tasks"
	changes, bad := a.Changes.toProto()
	bad = checkText(bad, "reason", a.Reason)
	if a.Filter != "" {
		bad = append(bad, fieldError("filter", "want only IDs: for a filter, use a call such as CancelAll"))
	}
	if bad != nil {
		return nil, invalidArgument(op, bad...)
	}
	resp, err := mutate(ctx, c, op, func(ctx context.Context, conn grpc.ClientConnInterface, call *taskraftv1.Call) (*taskraftv1.ChangeTasksResponse, error) {
		return taskraftv1.NewTaskServiceClient(conn).ChangeTasks(ctx, &taskraftv1.ChangeTasksRequest{
			Action: a.Kind, Ids: a.IDs, Reason: a.Reason, Changes: changes, Dependents: new(!a.Alone), Call: call,
		})
	})
	c.reportWarnings(resp.GetWarnings())
	return resp.GetTasks(), err
}
