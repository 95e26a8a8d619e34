package client

import (
	"context"
	"math"
	"time"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Broadcast selects the workers that run a task, and how many of them must acknowledge it.
type Broadcast struct {
	// Selector lists the labels that a target worker must have. If it is empty, every worker
	// matches. The targets are the matching workers that have a session when the submit takes
	// effect, or when its delay is over.
	Selector map[string]string
	// Require is the number of acknowledgements that make the task SUCCEEDED. Zero means all
	// targets.
	Require int
	// Deadline is how long after its start the broadcast gives up on the workers that have not
	// finished the task. Zero means twice the task's timeout, but at least 10 minutes.
	Deadline time.Duration
	// LateJoiners also targets workers that connect before the deadline.
	LateJoiners bool
}

func (b *Broadcast) spec() *taskraftv1.BroadcastSpec {
	if b == nil {
		return nil
	}
	return &taskraftv1.BroadcastSpec{
		Selector: b.Selector, Require: uint32(min(max(b.Require, 0), math.MaxUint32)),
		Deadline: duration(b.Deadline), LateJoiners: b.LateJoiners,
	}
}

// check returns the invalid fields of b that the masters cannot detect. prefix is prepended to the
// field names.
func (b *Broadcast) check(prefix string) []Field {
	if b == nil {
		return nil
	}
	var bad []Field
	if b.Require < 0 {
		bad = append(bad, fieldError(prefix+"broadcast.require", "got %d, want 0 or more", b.Require))
	}
	for key, value := range b.Selector {
		bad = checkText(bad, prefix+"broadcast.selector", key, prefix+"broadcast.selector", value)
	}
	return bad
}

// Targets returns a broadcast's task and all its targets, in order of creation. If the task is not
// a broadcast, the call fails with reason.NotBroadcast.
func (c *Client) Targets(ctx context.Context, id uint64, opts ...ReadOption) (*taskraftv1.Task, []*taskraftv1.Target, error) {
	o := applyReadOptions(taskraftv1.Consistency_LINEARIZABLE, opts)
	var task *taskraftv1.Task
	var all []*taskraftv1.Target
	for token := ""; ; {
		resp, err := read(ctx, c, "get broadcast", o, func(ctx context.Context, conn grpc.ClientConnInterface) (*taskraftv1.GetBroadcastResponse, error) {
			return taskraftv1.NewTaskServiceClient(conn).GetBroadcast(ctx, &taskraftv1.GetBroadcastRequest{
				Id: id, PageSize: listPageSize, PageToken: token, Consistency: o.consistency, MinIndex: o.minIndex,
			})
		})
		if err != nil {
			return nil, nil, err
		}
		for _, t := range resp.GetTargets() {
			if c.keepReferences {
				break
			}
			if err := ignoreBlobGone(c.resolveBlob(ctx, t.GetTask(), 0, &t.ResultBlob, &t.Result)); err != nil {
				return nil, nil, err
			}
		}
		task, all = resp.GetTask(), append(all, resp.GetTargets()...)
		token = resp.GetNextPageToken()
		if token == "" {
			return task, all, nil
		}
	}
}
