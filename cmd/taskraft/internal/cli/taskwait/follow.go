package taskwait

import (
	"context"
	"errors"
	"fmt"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// FollowTask streams a task's output until the task finishes. The returned error carries the exit
// code for the task's state.
func FollowTask(ctx context.Context, a *app.App, c *client.Client, id uint64) error {
	p := OutputPrinter{App: a, statusLine: a.StatusLine()}
	defer p.statusLine.Clear()
	defer taskview.StartExplainer(ctx, a, c, id)()
	for u, err := range c.Follow(ctx, id) {
		if err == nil {
			err = p.PrintUpdate(u)
		}
		if err != nil {
			return followError(ctx, err, id)
		}
	}
	p.statusLine.Clear()
	return combineOutcome(a, p.Task, p.Finish(ctx, c))
}

// followError is like WaitError, but suggests following the output again.
func followError(ctx context.Context, err error, id uint64) error {
	err = WaitError(ctx, err, id)
	if f, ok := errors.AsType[*exit.Failure](err); ok && ctx.Err() != nil {
		f.Try = fmt.Sprintf("taskraft task logs -f %d", id)
	}
	return err
}

// waitWithProgress is like client.Client.Wait, but shows the task's progress in the terminal's
// status line while it waits.
func waitWithProgress(ctx context.Context, a *app.App, c *client.Client, id uint64) (*taskraftv1.Task, error) {
	line := a.StatusLine()
	defer line.Clear()
	for u, err := range c.Follow(ctx, id, client.WithoutOutput()) {
		if err != nil {
			return nil, err
		}
		if u.Progress != nil {
			line.Set(fmt.Sprintf("task %d: %s", id, taskview.DescribeProgress(u.Progress)))
		}
	}
	return c.Wait(ctx, id) // the task has finished; fetch its full record
}
