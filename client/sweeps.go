package client

import (
	"context"
	"time"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// sweepPollInterval is how often WaitSweep reads the progress of a sweep.
const sweepPollInterval = 50 * time.Millisecond

// CancelAll cancels all unfinished tasks that match a filter (see [TaskFilter]) at the moment of
// the call. None of these tasks starts afterwards. The cancellation proceeds in the background.
// CancelAll returns the id of that bulk operation, which you can pass to [Client.WaitSweep], and
// the number of tasks.
func (c *Client) CancelAll(ctx context.Context, filter, reason string) (sweep, count uint64, err error) {
	return c.stopAll(ctx, "cancel tasks", filter, reason, false)
}

// KillAll is like [Client.CancelAll], but kills the tasks as [Client.Kill] does. It requires feature
// level 8.
func (c *Client) KillAll(ctx context.Context, filter, reason string) (sweep, count uint64, err error) {
	ctx = withRequiredLevel(ctx, feature.Compensations) // an older master would cancel the tasks instead
	return c.stopAll(ctx, "kill tasks", filter, reason, true)
}

func (c *Client) stopAll(ctx context.Context, op, filter, reason string, kill bool) (sweep, count uint64, err error) {
	if bad := checkText(nil, "filter", filter, "reason", reason); bad != nil {
		return 0, 0, invalidArgument(op, bad...)
	}
	resp, err := mutate(ctx, c, op, func(ctx context.Context, conn grpc.ClientConnInterface, call *taskraftv1.Call) (*taskraftv1.CancelTasksResponse, error) {
		return taskraftv1.NewTaskServiceClient(conn).CancelTasks(ctx, &taskraftv1.CancelTasksRequest{Filter: filter, Reason: reason, Kill: kill, Call: call})
	})
	return resp.GetSweep(), resp.GetCount(), err
}

// CountLive returns how many tasks CancelAll would cancel.
func (c *Client) CountLive(ctx context.Context, filter string) (count uint64, err error) {
	resp, err := c.countUnfinished(ctx, filter)
	return resp.GetCount(), err
}

// CountScheduled counts the SCHEDULED tasks that match a filter, by the reason why they wait. Like
// CountLive, it needs the role operate. The result is nil if there are none, or if the masters are
// too old to count them.
func (c *Client) CountScheduled(ctx context.Context, filter string) (*taskraftv1.ScheduledCounts, error) {
	resp, err := c.countUnfinished(ctx, filter)
	return resp.GetScheduledFor(), err
}

func (c *Client) countUnfinished(ctx context.Context, filter string) (*taskraftv1.CancelTasksResponse, error) {
	const op = "count tasks"
	if bad := checkText(nil, "filter", filter); bad != nil {
		return nil, invalidArgument(op, bad...)
	}
	o := readOptions{consistency: taskraftv1.Consistency_LINEARIZABLE}
	return read(ctx, c, op, o, func(ctx context.Context, conn grpc.ClientConnInterface) (*taskraftv1.CancelTasksResponse, error) {
		return taskraftv1.NewTaskServiceClient(conn).CancelTasks(ctx, &taskraftv1.CancelTasksRequest{Filter: filter, ValidateOnly: true})
	})
}

// PurgeQueue cancels the waiting tasks of a queue, like [Client.CancelAll]. If running is true, it
// also cancels the running tasks.
func (c *Client) PurgeQueue(ctx context.Context, name string, running bool) (sweep, count uint64, err error) {
	const op = "purge queue"
	if bad := checkText(nil, "name", name); bad != nil {
		return 0, 0, invalidArgument(op, bad...)
	}
	resp, err := mutate(ctx, c, op, func(ctx context.Context, conn grpc.ClientConnInterface, call *taskraftv1.Call) (*taskraftv1.PurgeQueueResponse, error) {
		return taskraftv1.NewQueueServiceClient(conn).PurgeQueue(ctx, &taskraftv1.PurgeQueueRequest{Name: name, Running: running, Call: call})
	})
	return resp.GetSweep(), resp.GetCount(), err
}

// CountPurge returns how many tasks PurgeQueue would cancel.
func (c *Client) CountPurge(ctx context.Context, name string, running bool) (count uint64, err error) {
	const op = "count tasks of a queue"
	if bad := checkText(nil, "name", name); bad != nil {
		return 0, invalidArgument(op, bad...)
	}
	o := readOptions{consistency: taskraftv1.Consistency_LINEARIZABLE}
	resp, err := read(ctx, c, op, o, func(ctx context.Context, conn grpc.ClientConnInterface) (*taskraftv1.PurgeQueueResponse, error) {
		return taskraftv1.NewQueueServiceClient(conn).PurgeQueue(ctx, &taskraftv1.PurgeQueueRequest{Name: name, Running: running, ValidateOnly: true})
	})
	return resp.GetCount(), err
}

// Sweep returns the progress of a bulk cancel, update or retry. It is a linearizable read by default.
func (c *Client) Sweep(ctx context.Context, id uint64, opts ...ReadOption) (*taskraftv1.Sweep, error) {
	o := applyReadOptions(taskraftv1.Consistency_LINEARIZABLE, opts)
	resp, err := read(ctx, c, "get sweep", o, func(ctx context.Context, conn grpc.ClientConnInterface) (*taskraftv1.GetSweepResponse, error) {
		return taskraftv1.NewTaskServiceClient(conn).GetSweep(ctx, &taskraftv1.GetSweepRequest{Id: id, Consistency: o.consistency, MinIndex: o.minIndex})
	})
	return resp.GetSweep(), err
}

// WaitSweep waits until a bulk cancel, update or retry has processed its last task, and returns its
// status.
func (c *Client) WaitSweep(ctx context.Context, id uint64) (*taskraftv1.Sweep, error) {
	ctx = withoutCallTimeout(ctx)
	ticker := time.NewTicker(sweepPollInterval)
	defer ticker.Stop()
	for {
		s, err := c.Sweep(ctx, id)
		if err != nil || s.GetFinishTime() != nil {
			return s, err
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return s, ctx.Err()
		}
	}
}
