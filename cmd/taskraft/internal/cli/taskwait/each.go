package taskwait

import (
	"context"
	"slices"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/fanout"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// AwaitEach calls report with the result of AwaitTask for each id, in order, until report returns
// an error. It reads ahead in a long list, so that finished tasks do not take a round trip each.
func AwaitEach(ctx context.Context, a *app.App, c *client.Client, ids []uint64, report func(uint64, *taskraftv1.Task, error) error) error {
	awaitAndReport := func(id uint64) error {
		t, err := AwaitTask(ctx, a, c, id)
		return report(id, t, err)
	}
	next := 0
	for ; next < min(len(ids), fanout.SerialCalls); next++ {
		if err := awaitAndReport(ids[next]); err != nil {
			return err
		}
	}
	var reportErr error
	err := fanout.Calls[uint64, *taskraftv1.Task]{
		ReadOnly: true,
		Call:     fanout.WithTimeout(a, func(ctx context.Context, id uint64) (*taskraftv1.Task, error) { return c.Get(ctx, id) }),
		Report: func(id uint64, t *taskraftv1.Task, err error) error {
			next++
			switch {
			case err != nil && ctx.Err() != nil:
				reportErr = report(id, nil, err)
			case t.GetFinishTime() != nil && !t.GetPayloadRemoved():
				reportErr = report(id, t, nil)
			default: // a wait outlasts an outage, and rejects a task that has lost its result
				reportErr = awaitAndReport(id)
			}
			return reportErr
		},
	}.Run(ctx, a, slices.Values(ids[next:]))
	if err != nil && reportErr == nil { // ctx is done, and report must learn which task is next
		return report(ids[next], nil, err)
	}
	return err
}
