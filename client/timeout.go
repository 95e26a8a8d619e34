package client

import (
	"context"
	"fmt"
	"time"

	"github.com/taskraft/taskraft/internal/calls/leaderconn"
)

// minTransferBytesPerSecond is the transfer rate that is assumed when Config.CallTimeout is
// extended for a large value.
const minTransferBytesPerSecond = 128 << 10

type noCallTimeoutKey struct{}

// withoutCallTimeout returns a context to which Config.CallTimeout does not apply. It is for calls
// that wait, or that serve several callers.
func withoutCallTimeout(ctx context.Context) context.Context {
	return context.WithValue(ctx, noCallTimeoutKey{}, true)
}

// withCallTimeout applies Config.CallTimeout to a context without a deadline. transferBytes is the size of the large
// values that the call transfers.
func (c *Client) withCallTimeout(ctx context.Context, transferBytes int) (context.Context, context.CancelFunc) {
	if c.callTimeout == 0 {
		return ctx, func() {}
	}
	if _, hasDeadline := ctx.Deadline(); hasDeadline || ctx.Value(noCallTimeoutKey{}) != nil {
		return ctx, func() {}
	}
	timeout := c.callTimeout + time.Duration(transferBytes/minTransferBytesPerSecond)*time.Second
	return context.WithTimeoutCause(ctx, timeout, callTimeoutError(c.callTimeout))
}

// callTimeoutError is the cancellation cause of a context whose Config.CallTimeout has expired.
type callTimeoutError time.Duration

func (e callTimeoutError) Error() string {
	return fmt.Sprintf("the client's CallTimeout of %s has passed", time.Duration(e))
}

func (callTimeoutError) Unwrap() error { return context.DeadlineExceeded }

// callLeader makes a call on the leader, with retries. The masters cannot deduplicate these
// retries, so the call must be idempotent.
func (c *Client) callLeader(ctx context.Context, call leaderconn.Call) error {
	ctx, cancel := c.withCallTimeout(ctx, 0)
	defer cancel()
	return c.leaderConn.Do(ctx, call)
}
