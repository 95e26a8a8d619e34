package client

import (
	"context"
	"math"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Search asks for one page of tasks.
type Search struct {
	Filter string // see [TaskFilter]
	Size   int    // at most 1,000; 0 means 100
	Token  string // of the page; empty for the first
	Full   bool   // include payloads, results and steps; large ones are references, see [Client.Load]
}

// Search is like [Client.ListPage], and returns the whole response. That also says how far a long search
// has come, and warns if the master lacks a part of the archive.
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
