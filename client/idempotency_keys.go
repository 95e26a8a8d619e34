package client

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// SubmitUntil is like [Client.SubmitMany], for tasks whose idempotency keys you will later free
// with [Client.ForgetRequests]. The call fails with TOO_LATE if it reaches the masters after the
// time until, measured by their clock. Unless you free them, the keys are retained for 24 hours,
// even if their queue's idempotency window is shorter.
func (c *Client) SubmitUntil(ctx context.Context, until time.Time, tasks []Task) ([]Receipt, error) {
	return c.submitMany(ctx, tasks, timestamppb.New(until))
}

// ForgetRequests frees up to 1,000 idempotency keys before their idempotency window has passed. It
// requires the permission to submit to the tasks' queues.
//
// It returns the masters' current time. Call it without ids to only read that time. Free a key only
// after the masters' time has passed the until argument of the key's [Client.SubmitUntil].
// Otherwise a delayed submit could create a duplicate task.
func (c *Client) ForgetRequests(ctx context.Context, ids ...string) (time.Time, error) {
	resp, err := c.forgetRequests(ctx, ids)
	if err != nil {
		return time.Time{}, err
	}
	return resp.GetTime().AsTime(), nil
}

// ReleaseKeys is like [Client.ForgetRequests], but returns how many of the keys it has freed. A key stays
// if several queues or kinds use it.
func (c *Client) ReleaseKeys(ctx context.Context, keys ...string) (released uint64, err error) {
	resp, err := c.forgetRequests(ctx, keys)
	return resp.GetForgotten(), err
}

func (c *Client) forgetRequests(ctx context.Context, ids []string) (*taskraftv1.ForgetRequestsResponse, error) {
	return mutate(ctx, c, "forget request ids", func(ctx context.Context, conn grpc.ClientConnInterface, call *taskraftv1.Call) (*taskraftv1.ForgetRequestsResponse, error) {
		return taskraftv1.NewTaskServiceClient(conn).ForgetRequests(ctx, &taskraftv1.ForgetRequestsRequest{RequestIds: ids, Call: call})
	})
}

// ReleaseBatches tells the masters that you are done with batches that you have submitted. Both
// arguments are lists of batch ids. For the batches in requests, it frees the idempotency keys, so
// that submitting such a batch again creates a new batch. For the batches in results, it cancels
// [Batch.KeepResults].
func (c *Client) ReleaseBatches(ctx context.Context, requests, results []uint64) error {
	_, err := mutate(ctx, c, "release batches", func(ctx context.Context, conn grpc.ClientConnInterface, call *taskraftv1.Call) (*taskraftv1.ForgetRequestsResponse, error) {
		return taskraftv1.NewTaskServiceClient(conn).ForgetRequests(ctx, &taskraftv1.ForgetRequestsRequest{BatchRequests: requests, BatchResults: results, Call: call})
	})
	return err
}
