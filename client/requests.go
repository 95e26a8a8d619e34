package client

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// SubmitUntil is like [Client.SubmitMany], for tasks whose idempotency keys you will free with
// [Client.ForgetRequests]. If the call reaches the masters after until, by their clock, it fails
// with TOO_LATE. The keys are kept for 24 hours even if their queue's window is shorter. It requires feature level 2.
func (c *Client) SubmitUntil(ctx context.Context, until time.Time, tasks []Task) ([]Receipt, error) {
	return c.submitMany(ctx, tasks, timestamppb.New(until))
}

// ForgetRequests frees up to 1,000 idempotency keys before their window is over. The client
// needs the permission to submit to the tasks' queues. It requires feature level 2.
//
// It returns the masters' current time, and does only that if there are no ids. Free a key only
// after that time has passed the until of its [Client.SubmitUntil]. Otherwise a delayed submit
// could create a duplicate task.
func (c *Client) ForgetRequests(ctx context.Context, ids ...string) (time.Time, error) {
	resp, err := mutate(ctx, c, "forget request ids", func(ctx context.Context, conn grpc.ClientConnInterface, call *taskraftv1.Call) (*taskraftv1.ForgetRequestsResponse, error) {
		return taskraftv1.NewTaskServiceClient(conn).ForgetRequests(ctx, &taskraftv1.ForgetRequestsRequest{RequestIds: ids, Call: call})
	})
	if err != nil {
		return time.Time{}, err
	}
	return resp.GetTime().AsTime(), nil
}

// ReleaseBatches tells the masters that you are done with batches that you submitted. It frees the idempotency
// keys of the batches in requests, so that submitting such a batch again creates a new one. It ends
// [Batch.KeepResults] for the batches in results. It requires feature level 4.
func (c *Client) ReleaseBatches(ctx context.Context, requests, results []uint64) error {
	_, err := mutate(withRequiredLevel(ctx, feature.Output), c, "release batches", func(ctx context.Context, conn grpc.ClientConnInterface, call *taskraftv1.Call) (*taskraftv1.ForgetRequestsResponse, error) {
		return taskraftv1.NewTaskServiceClient(conn).ForgetRequests(ctx, &taskraftv1.ForgetRequestsRequest{BatchRequests: requests, BatchResults: results, Call: call})
	})
	return err
}
