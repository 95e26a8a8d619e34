package client

import (
	"cmp"
	"context"
	"iter"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Inputs iterates over the inputs of a task, in the order of their ids, with their results and
// errors. The inputs of a task are its dependencies. The input of a task's callback is that task,
// and the inputs of a batch's callback are the tasks of the batch. The iteration stops after the
// first error.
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
