package worker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/internal/calls/leaderconn"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// permissionCheckInterval is how often a push worker asks what its token may do. Others are told when a stream
// is refused; this one would only not be called any more.
const permissionCheckInterval = 30 * time.Second

// watchPermissions returns an error as soon as the worker's token may not work on one of its queues, and
// nil when ctx ends.
func (w *worker) watchPermissions(ctx context.Context, interval time.Duration) error {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		var identity *taskraftv1.WhoAmIResponse
		err := w.leaderConn.Do(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
			identity, err = taskraftv1.NewTokenServiceClient(conn).WhoAmI(ctx, &taskraftv1.WhoAmIRequest{})
			return err
		})
		if err == nil {
			err = w.checkWorkPermission(identity)
		}
		if err = leaderconn.WrapAuthError(err); errors.Is(err, leaderconn.ErrNotTrusted) || errors.Is(err, leaderconn.ErrNotAllowed) {
			return fmt.Errorf("push worker %s: %w", w.cfg.ID, err)
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// checkWorkPermission returns an error for the first queue that the token may not work on.
func (w *worker) checkWorkPermission(identity *taskraftv1.WhoAmIResponse) error {
	if identity.GetToken() == "" {
		return nil // it has the cluster key
	}
	granted, err := rights.Parse(identity.GetMay())
	if err != nil {
		return nil // roles of a later version
	}
	for _, q := range w.cfg.Queues {
		if !granted.May(rights.Work, q.Name) {
			return fmt.Errorf("%w: %s may not work on %s", leaderconn.ErrNotAllowed, identity.GetToken(), q.Name)
		}
	}
	return nil
}
