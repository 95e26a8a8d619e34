package client

import (
	"context"
	"math"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Search is a request for one page of tasks.
type Search struct {
	Filter string // see [TaskFilter]
	Size   int    // the page size, at most 1,000; 0 means 100
	Token  string // the page token; empty for the first page
	// Full includes payloads, results and steps. Large values are returned as references, which
	// [Client.Load] resolves.
	Full bool
}

// Search is like [Client.ListPage], but returns the whole response. The response also reports the
// progress of a long search, and has a warning if the master is missing a part of the archive.
func (c *Client) Search(ctx context.Context, s Search, opts ...ReadOption) (*taskraftv1.ListTasksResponse, error) {
	const op = "list tasks"
	if bad := checkText(nil, "filter", s.Filter, "page_token", s.Token); bad != nil {
		return nil, invalidArgument(op, bad...)
	}
	o := applyReadOptions(taskraftv1.Consistency_STALE, opts)
	req := &taskraftv1.ListTasksRequest{
		PageSize: int32(min(max(s.Size, math.MinInt32), math.MaxInt32)), PageToken: s.Token, Filter: s.Filter, Full: s.Full,
		Consistency: o.consistency, MinIndex: o.minIndex,
	}
	return read(ctx, c, op, o, func(ctx context.Context, conn grpc.ClientConnInterface) (*taskraftv1.ListTasksResponse, error) {
		return taskraftv1.NewTaskServiceClient(conn).ListTasks(ctx, req)
	})
}
