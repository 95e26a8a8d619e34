package worker

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/internal/calls/leaderconn"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// callLeader makes a call for a handler, and retries it until the leader answers or the attempt ends.
func (r *stepRecorder) callLeader(ctx context.Context, call leaderconn.Call) error {
	handlerCtx := handlerContext(ctx)
	err := r.masters.Do(handlerCtx, call)
	if err != nil && handlerCtx.Err() != nil {
		return context.Cause(handlerCtx)
	}
	return leaderconn.WrapAuthError(err)
}

func (r *stepRecorder) hasWorkflows(ctx context.Context) (bool, error) {
	return r.hasLevel(ctx, feature.Workflows)
}

// hasLevel reports whether the cluster has a feature level. A level is never lowered, so only a
// negative answer has to be asked for again.
func (r *stepRecorder) hasLevel(ctx context.Context, level uint32) (bool, error) {
	if r.level.Load() >= level {
		return true, nil
	}
	if err := r.callLeader(ctx, r.fetchLevel); err != nil {
		return false, fmt.Errorf("read the cluster's feature level: %w", err)
	}
	return r.level.Load() >= level, nil
}

func (r *stepRecorder) fetchLevel(ctx context.Context, conn grpc.ClientConnInterface) error {
	status, err := taskraftv1.NewClusterServiceClient(conn).GetStatus(ctx, &taskraftv1.GetStatusRequest{})
	if status.GetFeatureLevel() > r.level.Load() {
		r.level.Store(status.GetFeatureLevel())
	}
	return err
}

// recentLevel returns the cluster's feature level for what also works at a lower one. It may be outdated.
func (r *stepRecorder) recentLevel() uint32 {
	const maxAge, timeout = 5 * time.Second, 3 * time.Second
	if at := r.levelFetchTime.Load(); r.level.Load() < feature.HandlerReports && (at == nil || time.Since(*at) > maxAge) {
		ctx, cancel := context.WithTimeout(r.workerCtx, timeout)
		defer cancel()
		_ = r.masters.Do(ctx, r.fetchLevel) // a suspension must not wait for the masters
		r.levelFetchTime.Store(new(time.Now()))
	}
	return r.level.Load()
}

func requireWorkflows(ctx context.Context, what string) error {
	return requireLevel(ctx, feature.Workflows, what)
}

// requireLevel returns a permanent error if the cluster lacks a feature.
func requireLevel(ctx context.Context, level uint32, what string) error {
	if attemptFrom(ctx) == nil {
		return errNoHandler
	}
	ok, err := recorderFrom(ctx).hasLevel(ctx, level)
	if err == nil && !ok {
		err = Permanent(fmt.Errorf("%s needs feature level %d: upgrade the masters and run taskraft cluster finalize", what, level))
	}
	return err
}
