package client

import (
	"cmp"
	"context"
	"iter"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Inputs iterates over the tasks that came before a task, with their results and errors: its
// dependencies, the task that it follows, or the tasks of the batch that it follows. They come in the
// order of their ids. The iteration stops after the first error.
func (c *Client) Inputs(ctx context.Context, id uint64) iter.Seq2[*taskraftv1.Input, error] {
	o := readOptions{consistency: taskraftv1.Consistency_LINEARIZABLE}
	inputs := iteratePages(func(token string) ([]*taskraftv1.Input, string, error) {
		resp, err := read(ctx, c, "list inputs", o, func(ctx context.Context, conn grpc.ClientConnInterface) (*taskraftv1.ListInputsResponse, error) {
			return taskraftv1.NewTaskServiceClient(conn).ListInputs(ctx, &taskraftv1.ListInputsRequest{Id: id, PageSize: listPageSize, PageToken: token})
		})
		return resp.GetInputs(), resp.GetNextPageToken(), err
	})
	return func(yield func(*taskraftv1.Input, error) bool) {
		for in, err := range inputs {
			if err == nil && !c.keepReferences {
				err = cmp.Or(c.resolveBlob(ctx, id, in.GetId(), &in.PayloadBlob, &in.Payload), c.resolveBlob(ctx, id, in.GetId(), &in.ResultBlob, &in.Result))
			}
			if !yield(in, err) || err != nil {
				return
			}
		}
	}
}
