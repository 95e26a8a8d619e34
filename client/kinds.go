package client

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// KindFilter selects the statistics that [Client.Kinds] returns.
type KindFilter struct {
	// Queue selects one queue. If it is empty, all queues that the caller may watch are included.
	Queue string
	// Window is how far back the statistics go, from a minute to an hour. 0 means an hour.
	Window time.Duration
}

// Kinds returns the recent statistics of each queue and kind: run time, rate, failures, and
// approximate percentiles of run and wait times. The kind that has occupied workers the longest
// comes first. The response also has the time that the statistics cover, which is shorter than the
// window after the master has restarted.
func (c *Client) Kinds(ctx context.Context, f KindFilter, opts ...ReadOption) (*taskraftv1.ListKindsResponse, error) {
	const op = "list kinds"
	if bad := checkText(nil, "queue", f.Queue); bad != nil {
		return nil, invalidArgument(op, bad...)
	}
	o := applyReadOptions(taskraftv1.Consistency_LINEARIZABLE, opts)
	req := &taskraftv1.ListKindsRequest{Queue: f.Queue, Consistency: o.consistency, MinIndex: o.minIndex}
	if f.Window != 0 {
		req.Window = durationpb.New(f.Window)
	}
	return read(ctx, c, op, o, func(ctx context.Context, conn grpc.ClientConnInterface) (*taskraftv1.ListKindsResponse, error) {
		return taskraftv1.NewQueueServiceClient(conn).ListKinds(ctx, req)
	})
}
