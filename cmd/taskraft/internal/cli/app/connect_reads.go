package app

import (
	"context"

	"github.com/taskraft/taskraft/client"
)

// Any master answers a list from its own state, so that lists work without a leader, and long searches
// spare the leader. That master can lag behind the user's previous command, unless the client catches up first.

// WithRead is WithClient for a command whose reads any master may answer. The answers include everything that was
// acknowledged before the command began. If no leader confirms that, the command still runs, and ends with a warning.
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

// WithReadCall is WithRead for a command that the call timeout bounds as a whole.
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

// WarnOfStaleRead reports that no leader has confirmed the command's output.
func (a *App) WarnOfStaleRead() {
	a.Warn("no leader has answered, so this may be stale: see taskraft cluster status")
}
