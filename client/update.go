package client

import (
	"context"
	"math"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Changes are new options for an existing task. A zero field leaves its option unchanged.
type Changes struct {
	Queue    string // moves the task to this queue; it keeps its id and its other options
	Priority *int32

	// RunNow, Delay and RunAt change the start time. Set at most one of them. Delay counts from the
	// time of the call.
	RunNow bool
	Delay  time.Duration
	RunAt  time.Time
	// KeepStart applies only to a retry. If the task has never started and its start time is still
	// in the future, it keeps that start time. That is the default from feature level 8.
	KeepStart bool

	Timeout     time.Duration // the time limit of each further attempt
	MaxAttempts int           // includes the failed attempts; the task gets at least one more attempt
}

// toProto converts c to its API message, and returns the invalid fields. The message is nil if c
// changes nothing.
func (c Changes) toProto() (*taskraftv1.TaskChanges, []Field) {
	if c == (Changes{}) {
		return nil, nil
	}
	m := &taskraftv1.TaskChanges{Priority: c.Priority, Timeout: duration(c.Timeout)}
	bad := checkText(nil, "changes.queue", c.Queue)
	if c.Queue != "" {
		m.Queue = &c.Queue
	}
	if c.MaxAttempts != 0 {
		m.MaxAttempts = new(int32(min(max(c.MaxAttempts, math.MinInt32), math.MaxInt32)))
	}
	switch hasDelay, hasRunAt := c.Delay != 0, !c.RunAt.IsZero(); {
	case c.RunNow && (hasDelay || hasRunAt), hasDelay && hasRunAt:
		bad = append(bad, fieldError("changes.start", "want only one of RunNow, Delay and RunAt"))
	case c.KeepStart && (c.RunNow || hasDelay || hasRunAt):
		bad = append(bad, fieldError("changes.start", "want KeepStart without RunNow, Delay and RunAt"))
	case c.KeepStart:
		m.Start = &taskraftv1.TaskChanges_KeepStart{KeepStart: true}
	case hasRunAt:
		m.Start = &taskraftv1.TaskChanges_RunAt{RunAt: timestamppb.New(c.RunAt)}
	case hasDelay, c.RunNow:
		m.Start = &taskraftv1.TaskChanges_Delay{Delay: durationpb.New(max(c.Delay, 0))}
	}
	return m, bad
}

// Update changes a SCHEDULED or READY task, and returns it. For any other task the call fails with
// NOT_CHANGEABLE.
func (c *Client) Update(ctx context.Context, id uint64, changes Changes) (*taskraftv1.Task, error) {
	const op = "update task"
	m, bad := changes.toProto()
	if bad != nil {
		return nil, invalidArgument(op, bad...)
	}
	resp, err := mutate(ctx, c, op, func(ctx context.Context, conn grpc.ClientConnInterface, call *taskraftv1.Call) (*taskraftv1.UpdateTaskResponse, error) {
		return taskraftv1.NewTaskServiceClient(conn).UpdateTask(ctx, &taskraftv1.UpdateTaskRequest{Id: id, Changes: m, Call: call})
	})
	c.reportWarnings(resp.GetWarnings())
	return resp.GetTask(), err
}

// UpdateAll changes the waiting tasks that match a filter. Like [Client.CancelAll], it proceeds in
// the background, and returns an id for [Client.Sweep] and the number of matching tasks. A task is
// skipped if it starts before the update reaches it, or if the changes cannot be applied to it.
func (c *Client) UpdateAll(ctx context.Context, filter string, changes Changes) (sweep, count uint64, err error) {
	return c.updateAll(ctx, "update tasks", filter, changes, false)
}

// CountUpdate returns how many tasks UpdateAll would match.
func (c *Client) CountUpdate(ctx context.Context, filter string, changes Changes) (count uint64, err error) {
	_, count, err = c.updateAll(ctx, "count tasks", filter, changes, true)
	return count, err
}

func (c *Client) updateAll(ctx context.Context, op, filter string, changes Changes, validateOnly bool) (sweep, count uint64, err error) {
	m, bad := changes.toProto()
	bad = checkText(bad, "filter", filter)
	if bad != nil {
		return 0, 0, invalidArgument(op, bad...)
	}
	resp, err := mutate(ctx, c, op, func(ctx context.Context, conn grpc.ClientConnInterface, call *taskraftv1.Call) (*taskraftv1.UpdateTasksResponse, error) {
		return taskraftv1.NewTaskServiceClient(conn).UpdateTasks(ctx, &taskraftv1.UpdateTasksRequest{Filter: filter, Changes: m, ValidateOnly: validateOnly, Call: call})
	})
	return resp.GetSweep(), resp.GetCount(), err
}
