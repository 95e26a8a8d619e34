package client

import (
	"context"
	"iter"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// DeadFilter selects tasks in the dead-letter queue. An unset field matches all tasks.
type DeadFilter struct {
	Queue string
	Kind  *string
	Group string // id of a DeadGroup
}

func (f *DeadFilter) toProto() *taskraftv1.DeadFilter {
	return &taskraftv1.DeadFilter{Queue: f.Queue, Kind: f.Kind, Group: f.Group}
}

// check returns the fields of f that are not valid UTF-8, and so cannot be sent.
func (f *DeadFilter) check() []Field {
	kind := ""
	if f.Kind != nil {
		kind = *f.Kind
	}
	return checkText(nil, "filter.queue", f.Queue, "filter.kind", kind, "filter.group", f.Group)
}

// Dead iterates over the dead-letter queue, newest id first, without payloads and results. It is a
// stale read by default. The iteration stops after the first error.
func (c *Client) Dead(ctx context.Context, f DeadFilter, opts ...ReadOption) iter.Seq2[*taskraftv1.Task, error] {
	const op = "list dead tasks"
	o := applyReadOptions(taskraftv1.Consistency_STALE, opts)
	return iteratePages(func(token string) ([]*taskraftv1.Task, string, error) {
		if bad := f.check(); bad != nil {
			return nil, "", invalidArgument(op, bad...)
		}
		resp, err := read(ctx, c, op, o, func(ctx context.Context, conn grpc.ClientConnInterface) (*taskraftv1.ListDeadResponse, error) {
			return taskraftv1.NewDeadServiceClient(conn).ListDead(ctx, &taskraftv1.ListDeadRequest{
				PageSize: listPageSize, PageToken: token, Filter: f.toProto(), Consistency: o.consistency, MinIndex: o.minIndex,
			})
		})
		return resp.GetTasks(), resp.GetNextPageToken(), err
	})
}

// DeadGroups iterates over groups of DEAD tasks whose errors have the same cause, in the order of
// their ids.
func (c *Client) DeadGroups(ctx context.Context, f DeadFilter, opts ...ReadOption) iter.Seq2[*taskraftv1.DeadGroup, error] {
	const op = "list groups of dead tasks"
	o := applyReadOptions(taskraftv1.Consistency_STALE, opts)
	return iteratePages(func(token string) ([]*taskraftv1.DeadGroup, string, error) {
		if bad := f.check(); bad != nil {
			return nil, "", invalidArgument(op, bad...)
		}
		resp, err := read(ctx, c, op, o, func(ctx context.Context, conn grpc.ClientConnInterface) (*taskraftv1.ListDeadGroupsResponse, error) {
			return taskraftv1.NewDeadServiceClient(conn).ListDeadGroups(ctx, &taskraftv1.ListDeadGroupsRequest{
				PageSize: listPageSize, PageToken: token, Filter: f.toProto(), Consistency: o.consistency, MinIndex: o.minIndex,
			})
		})
		return resp.GetGroups(), resp.GetNextPageToken(), err
	})
}

// RetryDead retries all tasks that match the filter and are DEAD at the moment of the call, and
// returns their number. Some of the retries may take effect shortly after it returns.
func (c *Client) RetryDead(ctx context.Context, f DeadFilter) (count uint64, err error) {
	return c.RetryDeadWith(ctx, f, RetryOptions{})
}

// RetryDeadWith is like [Client.RetryDead], with options. It rejects the options FromStep, Changes
// and Payload. The count does not include dependents.
func (c *Client) RetryDeadWith(ctx context.Context, f DeadFilter, o RetryOptions) (count uint64, err error) {
	const op = "retry dead tasks"
	if o.FromStep != "" || o.FromStart {
		return 0, invalidArgument(op, fieldError("from_step", "only a single task can be retried from a step"))
	}
	if o.Changes != (Changes{}) || o.Payload != nil {
		return 0, invalidArgument(op, fieldError("changes", "use RetryAll, or RetryWith for a payload"))
	}
	if bad := f.check(); bad != nil {
		return 0, invalidArgument(op, bad...)
	}
	resp, err := mutate(ctx, c, op, func(ctx context.Context, conn grpc.ClientConnInterface, call *taskraftv1.Call) (*taskraftv1.RetryDeadResponse, error) {
		return taskraftv1.NewDeadServiceClient(conn).RetryDead(ctx, &taskraftv1.RetryDeadRequest{Filter: f.toProto(), Dependents: new(o.Dependents || !o.Alone), Call: call})
	})
	c.reportWarnings(resp.GetWarnings())
	return resp.GetCount(), err
}

// CountDead returns how many tasks RetryDead would retry.
func (c *Client) CountDead(ctx context.Context, f DeadFilter) (count uint64, err error) {
	const op = "count dead tasks"
	if bad := f.check(); bad != nil {
		return 0, invalidArgument(op, bad...)
	}
	o := readOptions{consistency: taskraftv1.Consistency_LINEARIZABLE}
	resp, err := read(ctx, c, op, o, func(ctx context.Context, conn grpc.ClientConnInterface) (*taskraftv1.RetryDeadResponse, error) {
		return taskraftv1.NewDeadServiceClient(conn).RetryDead(ctx, &taskraftv1.RetryDeadRequest{Filter: f.toProto(), ValidateOnly: true})
	})
	c.reportWarnings(resp.GetWarnings())
	return resp.GetCount(), err
}
