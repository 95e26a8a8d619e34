package worker

import (
	"context"
	"time"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/internal/calls/leaderconn"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// callLeader makes an RPC on behalf of a handler. It retries until the leader responds or the
// handler's context is done.
func (r *stepRecorder) callLeader(ctx context.Context, call leaderconn.Call) error {
	handlerCtx := handlerContext(ctx)
	err := r.masters.Do(handlerCtx, call)
	if err != nil && handlerCtx.Err() != nil {
		return context.Cause(handlerCtx)
	}
	return leaderconn.WrapAuthError(err)
}

func (r *stepRecorder) fetchLevel(ctx context.Context, conn grpc.ClientConnInterface) error {
	status, err := taskraftv1.NewClusterServiceClient(conn).GetStatus(ctx, &taskraftv1.GetStatusRequest{})
	if status.GetFeatureLevel() > r.level.Load() {
		r.level.Store(status.GetFeatureLevel())
	}
	return err
}

// hadFeatureLevel reports whether the cluster has reached a feature level. A "no" may be a few seconds old.
func (r *stepRecorder) hadFeatureLevel(level uint32) bool {
	const maxAge, timeout = 5 * time.Second, 3 * time.Second
	if at := r.featureLevelFetchTime.Load(); r.level.Load() < level && (at == nil || time.Since(*at) > maxAge) {
		ctx, cancel := context.WithTimeout(r.workerCtx, timeout)
		defer cancel()
		_ = r.masters.Do(ctx, r.fetchLevel) // errors are ignored, because a handler must not wait for the masters
		r.featureLevelFetchTime.Store(new(time.Now()))
	}
	return r.level.Load() >= level
}
