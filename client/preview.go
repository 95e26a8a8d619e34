package client

import (
	"context"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Action is an operation on tasks, for [Client.Preview] and [Client.ChangeMany].
type Action struct {
	Kind taskraftv1.TaskAction
	// Filter selects the tasks as in the operation's bulk call, such as [Client.CancelAll].
	Filter string
	// IDs selects at most 1,000 tasks instead, as for the operation's call by id.
	IDs     []uint64
	Changes Changes // for an update or a retry
	Alone   bool    // as in [RetryOptions]
	Reason  string  // for a cancellation or a kill
}

// Preview returns what an action would do now, and changes nothing. It counts the selected tasks, the related
// tasks that the action reaches in any queue, and the tasks that it would skip. To act only on the counted
// tasks, pass the response's filter to the bulk call. That filter is empty below feature level 8.
func (c *Client) Preview(ctx context.Context, a Action) (*taskraftv1.PreviewTasksResponse, error) {
	const op = "preview tasks"
	changes, bad := a.Changes.toProto()
	if bad = checkText(bad, "filter", a.Filter); bad != nil {
		return nil, invalidArgument(op, bad...)
	}
	req := &taskraftv1.PreviewTasksRequest{Action: a.Kind, Filter: a.Filter, Ids: a.IDs, Changes: changes, Dependents: new(!a.Alone)}
	o := readOptions{consistency: taskraftv1.Consistency_LINEARIZABLE}
	resp, err := read(ctx, c, op, o, func(ctx context.Context, conn grpc.ClientConnInterface) (*taskraftv1.PreviewTasksResponse, error) {
		return taskraftv1.NewTaskServiceClient(conn).PreviewTasks(ctx, req)
	})
	c.reportWarnings(resp.GetWarnings())
	return resp, err
}
