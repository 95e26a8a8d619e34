package leaderconn

import (
	"context"
	"fmt"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// checkVersion rejects a master from before the previous release, which would silently ignore the fields
// that it does not know. It asks until one master has passed, and concurrent calls share that request.
func (t *Tracker) checkVersion(ctx context.Context, conn grpc.ClientConnInterface) error {
	if t.isVersionSupported.Load() {
		return nil
	}
	select {
	case t.versionCheckTurn <- struct{}{}:
		defer func() { <-t.versionCheckTurn }()
	case <-ctx.Done():
		return status.FromContextError(ctx.Err()).Err()
	}
	if t.isVersionSupported.Load() {
		return nil
	}
	s, err := taskraftv1.NewClusterServiceClient(conn).GetStatus(ctx, &taskraftv1.GetStatusRequest{})
	switch {
	case err != nil:
		return err
	case s.GetNewestFeatureLevel() < feature.Floor:
		return LevelError(fmt.Sprintf("master %s runs version %s, which is too old for this client: upgrade the masters first (docs/operate/upgrade.md)",
			s.GetName(), s.GetVersion()))
	case !t.cfg.RequireFinalized || s.GetFeatureLevel() >= feature.Floor:
		t.isVersionSupported.Store(true)
	case s.GetServing(): // a follower may not have applied the level yet
		return LevelError(fmt.Sprintf("the cluster is at feature level %d, and this client needs level %d: run taskraft cluster finalize",
			s.GetFeatureLevel(), feature.Floor))
	}
	return nil
}

// LevelError returns a gRPC status with the reason LEVEL_REFUSED, as if a master had sent it.
func LevelError(message string) error {
	rejection, err := status.New(codes.FailedPrecondition, message).WithDetails(&errdetails.ErrorInfo{Domain: reason.Domain, Reason: reason.LevelRefused})
	if err != nil {
		return err
	}
	return rejection.Err()
}
