package client

import (
	"context"
	"math"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// EventPage returns one page of the events that [Client.Events] would yield. size is at most 1,000,
// and 0 means 100. The query's Follow and Limit are ignored.
//
// To get the following page, set q.Since to the page's Next. A page can be empty even though more
// events follow. To read exactly up to the newest event, use Events without Follow.
func (c *Client) EventPage(ctx context.Context, q EventQuery, size int) (*taskraftv1.ListEventsResponse, error) {
	const op = "read events"
	bad := checkText(nil, "since", q.Since, "queue", q.Queue, "worker_id", q.Worker)
	for _, t := range q.Types {
		bad = checkText(bad, "types", t)
	}
	if bad != nil {
		return nil, invalidArgument(op, bad...)
	}
	req := &taskraftv1.ListEventsRequest{
		Since: q.Since, Task: q.Task, Queue: q.Queue, WorkerId: q.Worker, Batch: q.Batch, Types: q.Types,
		PageSize: int32(min(max(size, math.MinInt32), math.MaxInt32)),
	}
	return read(ctx, c, op, readOptions{consistency: taskraftv1.Consistency_STALE}, func(ctx context.Context, conn grpc.ClientConnInterface) (*taskraftv1.ListEventsResponse, error) {
		return taskraftv1.NewEventServiceClient(conn).ListEvents(ctx, req)
	})
}
