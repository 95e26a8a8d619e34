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

// permissionCheckInterval is how often a push worker checks its token's permissions. A stream
// worker learns of lost permissions when its stream is rejected, but a push worker would just stop
// receiving calls.
const permissionCheckInterval = 30 * time.Second

// watchPermissions polls the permissions of the worker's token. It returns an error once the token
// is rejected or lacks the work role on one of the worker's queues, and nil when ctx is done.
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

// checkWorkPermission returns an error for the first of the worker's queues on which the token
// lacks the work role.
func (w *worker) checkWorkPermission(identity *taskraftv1.WhoAmIResponse) error {
	if identity.GetToken() == "" {
		return nil // the worker has the cluster key
	}
	granted, err := rights.Parse(identity.GetMay())
	if err != nil {
		return nil // masters of a later version may list roles that this worker cannot parse
	}
	for _, q := range w.cfg.Queues {
		if !granted.May(rights.Work, q.Name) {
			return fmt.Errorf("%w: %s may not work on %s", leaderconn.ErrNotAllowed, identity.GetToken(), q.Name)
		}
	}
	return nil
}
