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

func (r *stepRecorder) hasWorkflows(ctx context.Context) (bool, error) {
	return r.hasFeatureLevel(ctx, feature.Workflows)
}

// hasFeatureLevel reports whether the cluster has reached a feature level. Levels are never lowered, so
// hasFeatureLevel queries the masters only if the cached level is too low.
func (r *stepRecorder) hasFeatureLevel(ctx context.Context, level uint32) (bool, error) {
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

// recentLevel returns the cluster's feature level, which may be stale. Use it only for optional
// features, where a level that is too low is harmless.
func (r *stepRecorder) recentLevel() uint32 {
	return r.refreshLevelBelow(feature.HandlerReports)
}

// hadFeatureLevel is like hasFeatureLevel for an optional feature. Its result may be stale.
func (r *stepRecorder) hadFeatureLevel(level uint32) bool {
	return r.refreshLevelBelow(level) >= level
}

// refreshLevelBelow returns the cached feature level. It first queries the masters if that level is
// below wanted, unless it has done so recently.
func (r *stepRecorder) refreshLevelBelow(wanted uint32) uint32 {
	const maxAge, timeout = 5 * time.Second, 3 * time.Second
	if at := r.featureLevelFetchTime.Load(); r.level.Load() < wanted && (at == nil || time.Since(*at) > maxAge) {
		ctx, cancel := context.WithTimeout(r.workerCtx, timeout)
		defer cancel()
		_ = r.masters.Do(ctx, r.fetchLevel) // errors are ignored, because a suspension must not wait for the masters
		r.featureLevelFetchTime.Store(new(time.Now()))
	}
	return r.level.Load()
}

func requireWorkflows(ctx context.Context, what string) error {
	return requireLevel(ctx, feature.Workflows, what)
}

// requireLevel returns a permanent error if the cluster has not reached a feature level. what names
// the feature in the error.
func requireLevel(ctx context.Context, level uint32, what string) error {
	if attemptFrom(ctx) == nil {
		return errNoHandler
	}
	ok, err := recorderFrom(ctx).hasFeatureLevel(ctx, level)
	if err == nil && !ok {
		err = Permanent(fmt.Errorf("%s needs feature level %d: upgrade the masters and run taskraft cluster finalize", what, level))
	}
	return err
}

// warnIfHoldsAreIgnored logs one warning in the worker's life if the cluster treats a hold as a plain snooze.
func (r *stepRecorder) warnIfHoldsAreIgnored() {
	if r.replay != nil {
		return
	}
	if level := r.refreshLevelBelow(feature.Holds); level == 0 || level >= feature.Holds {
		return
	}
	if alreadyWarned := r.warnedAboutHolds.Swap(true); !alreadyWarned {
		r.w.log.Warn("a snooze delays only its own task until the cluster has feature level 7", "worker", r.w.cfg.ID)
	}
}
