package app

import (
	"context"

	"github.com/taskraft/taskraft/client"
)

// Any master serves a list from its own state, so that lists work without a leader and long
// searches do not load the leader. That master may not have applied the user's previous command
// yet, unless the client catches up first.

// WithRead is like WithClient, for a command whose reads any master may serve. The responses
// include everything that was acknowledged before the command started. If no leader confirms that,
// the command still runs, and prints a warning at the end.
func (a *App) WithRead(ctx context.Context, read func(context.Context, *client.Client) error) error {
	return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		fresh := a.CatchUp(ctx, c)
		err := read(ctx, c)
		if err == nil && !fresh {
			a.WarnOfStaleRead()
		}
		return err
	})
}

// WithReadCall is like WithRead, but applies the call timeout to the whole of read.
func (a *App) WithReadCall(ctx context.Context, read func(context.Context, *client.Client) error) error {
	return a.WithRead(ctx, func(ctx context.Context, c *client.Client) error {
		ctx, cancel := a.CallContext(ctx)
		defer cancel()
		return read(ctx, c)
	})
}

// CatchUp is [client.Client.CatchUp], within the call timeout.
func (a *App) CatchUp(ctx context.Context, c *client.Client) bool {
	ctx, cancel := a.CallContext(ctx)
	defer cancel()
	return c.CatchUp(ctx)
}

// WarnOfStaleRead warns that the command's output may be stale, because no leader has confirmed it.
func (a *App) WarnOfStaleRead() {
	a.Warn("no leader has answered, so this may be stale: see taskraft cluster status")
}
