package runs

import (
	"context"
	"errors"
	"slices"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskwait"
	"github.com/taskraft/taskraft/rpc/reason"
)

// ShowBatchLogs prints the stored output of the tasks of a run that are in one of the states.
func ShowBatchLogs(ctx context.Context, a *app.App, c *client.Client, parts Parts, states []string) error {
	out := &taskPrinter{app: a, client: c, feed: closedFeed(parts), flags: CollectFlags{Tag: true, Logs: true}}
	incomplete := 0
	for _, b := range parts {
		var ids []uint64
		for t, err := range c.List(ctx, client.TaskFilter{Batch: b.GetId(), States: states}.String(), client.WithLinearizable()) {
			if err != nil {
				return err
			}
			if t.GetAttempts() > 0 {
				ids = append(ids, t.GetId())
			}
		}
		for _, id := range slices.Backward(ids) {
			t, err := c.Get(ctx, id)
			if err == nil {
				err = out.printRemaining(ctx, t, printedOutput{})
			}
			switch isGap := errors.Is(err, client.ErrOutputIncomplete) || exit.HasReason(err, reason.Forgotten); {
			case isGap && t.GetAttempt() == nil:
				a.Warn("%v", err)
				incomplete++
			case !isGap && err != nil:
				return err
			}
		}
	}
	return taskwait.IncompleteOutputError(incomplete)
}
