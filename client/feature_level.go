package client

import (
	"context"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// A master ignores request fields that its version does not know. Before the client sends a newer
// option, it therefore asks the receiving master for its version. It skips that check once it knows
// that the cluster has reached the option's feature level.

type requiredLevelKey struct{}

// withRequiredLevel returns a context whose mutating calls require at least the given feature
// level.
func withRequiredLevel(ctx context.Context, level uint32) context.Context {
	if level <= requiredLevel(ctx) {
		return ctx
	}
	return context.WithValue(ctx, requiredLevelKey{}, level)
}

func requiredLevel(ctx context.Context) uint32 {
	level, _ := ctx.Value(requiredLevelKey{}).(uint32)
	return level
}

// checkVersion returns a gRPC error if the master at conn runs a version that does not support the
// feature level.
func (c *Client) checkVersion(ctx context.Context, conn grpc.ClientConnInterface, level uint32) error {
	if c.knownLevel.Load() >= level {
		return nil
	}
	s, err := taskraftv1.NewClusterServiceClient(conn).GetStatus(ctx, &taskraftv1.GetStatusRequest{})
	if err != nil {
		return err
	}
	c.knownLevel.Store(s.GetFeatureLevel())
	if s.GetNewestFeatureLevel() >= level {
		return nil
	}
	rejection, err := status.Newf(codes.FailedPrecondition,
		"master %s runs version %s, and this option needs a version with feature level %d: upgrade the masters first", s.GetName(), s.GetVersion(), level,
	).WithDetails(&errdetails.ErrorInfo{Domain: reason.Domain, Reason: reason.LevelRefused})
	if err != nil {
		return err
	}
	return rejection.Err()
}

// featureLevelForTasks returns the feature level that a master must support so that it does not
// silently ignore an option of the tasks. It returns 0 if the tasks use no option that an older
// master would ignore.
func featureLevelForTasks(tasks []Task) (level uint32) {
	for i := range tasks {
		level = max(level, tasks[i].featureLevel())
	}
	return level
}

func (t *Task) featureLevel() uint32 {
	return max(t.plainLevel(), featureLevelForTasks(t.OnSuccess), featureLevelForTasks(t.OnDead))
}

func (b *Batch) featureLevel() (level uint32) {
	if b.KeepResults != 0 {
		level = feature.Output
	}
	return max(level, featureLevelForTasks(b.Tasks), featureLevelForTasks(b.FollowUp), featureLevelForTasks(b.OnSuccess))
}

// featureLevelForSettings returns the feature level that a master must support so that it does not
// silently ignore one of the named queue settings. It returns 0 if none of them needs such a check.
func featureLevelForSettings(names []string) (level uint32) {
	levels := map[string]uint32{
		"keep_steps": feature.KeptSteps, "key_limits": feature.KeyOverrides,
		"ordered": feature.OrderedQueues, "require_signal_role": feature.NarrowRoles, "keep_output": feature.Output,
		"archive": feature.Archive, "archive_payloads": feature.Archive, "idempotency_window": feature.KeyWindows,
		"stop_grace": feature.StopGraces,
	}
	for _, name := range names {
		level = max(level, levels[name])
	}
	return level
}
