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

// ask makes a call for a handler, and retries it until the leader answers or the attempt ends.
func (r *recorder) ask(ctx context.Context, call leaderconn.Call) error {
	attempt := lifeOf(ctx)
	err := r.masters.Do(attempt, call)
	if err != nil && attempt.Err() != nil {
		return context.Cause(attempt)
	}
	return leaderconn.WrapAuthError(err)
}

func (r *recorder) hasWorkflows(ctx context.Context) (bool, error) {
	return r.atLevel(ctx, feature.Workflows)
}

// atLevel reports whether the cluster has a feature level. A level is never lowered, so only a
// negative answer has to be asked for again.
func (r *recorder) atLevel(ctx context.Context, level uint32) (bool, error) {
	if r.level.Load() >= level {
		return true, nil
	}
	if err := r.ask(ctx, r.readLevel); err != nil {
		return false, fmt.Errorf("read the cluster's feature level: %w", err)
	}
	return r.level.Load() >= level, nil
}

func (r *recorder) readLevel(ctx context.Context, conn grpc.ClientConnInterface) error {
	status, err := taskraftv1.NewClusterServiceClient(conn).GetStatus(ctx, &taskraftv1.GetStatusRequest{})
	if status.GetFeatureLevel() > r.level.Load() {
		r.level.Store(status.GetFeatureLevel())
	}
	return err
}

// recentLevel returns the cluster's feature level for what also works at a lower one. It may be outdated.
func (r *recorder) recentLevel() uint32 {
	const maxAge, timeout = 5 * time.Second, 3 * time.Second
	if at := r.levelAsked.Load(); r.level.Load() < feature.HandlerReports && (at == nil || time.Since(*at) > maxAge) {
		ctx, cancel := context.WithTimeout(r.life, timeout)
		defer cancel()
		_ = r.masters.Do(ctx, r.readLevel) // a suspension must not wait for the masters
		r.levelAsked.Store(new(time.Now()))
	}
	return r.level.Load()
}

func needWorkflows(ctx context.Context, what string) error {
	return needLevel(ctx, feature.Workflows, what)
}

// needLevel returns a permanent error if the cluster lacks a feature.
func needLevel(ctx context.Context, level uint32, what string) error {
	if attemptOf(ctx) == nil {
		return errNoHandler
	}
	ok, err := recorderOf(ctx).atLevel(ctx, level)
	if err == nil && !ok {
		err = Permanent(fmt.Errorf("%s needs feature level %d: upgrade the masters and run taskraft cluster finalize", what, level))
	}
	return err
}
