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

// A master ignores the fields of a request that its version does not know. So before the client sends a newer
// option, it asks that very master for its version. Once the cluster has reached the option's level, it stops asking.

type levelKey struct{}

// needing marks the changes of a context as needing a feature level.
func needing(ctx context.Context, level uint32) context.Context {
	if level <= neededBy(ctx) {
		return ctx
	}
	return context.WithValue(ctx, levelKey{}, level)
}

func neededBy(ctx context.Context) uint32 {
	level, _ := ctx.Value(levelKey{}).(uint32)
	return level
}

// checkVersion returns a gRPC error if the version of a master does not know a feature level.
func (c *Client) checkVersion(ctx context.Context, conn grpc.ClientConnInterface, level uint32) error {
	if c.level.Load() >= level {
		return nil
	}
	s, err := taskraftv1.NewClusterServiceClient(conn).GetStatus(ctx, &taskraftv1.GetStatusRequest{})
	if err != nil {
		return err
	}
	if c.level.Store(s.GetFeatureLevel()); s.GetNewestFeatureLevel() >= level {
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

// levelOfTasks returns the feature level of the options that a released master would ignore, or 0.
func levelOfTasks(tasks []Task) (level uint32) {
	for i := range tasks {
		level = max(level, tasks[i].level())
	}
	return level
}

func (t *Task) level() uint32 {
	return max(t.plainLevel(), levelOfTasks(t.OnSuccess), levelOfTasks(t.OnDead))
}

func (b *Batch) level() (level uint32) {
	if b.KeepResults != 0 {
		level = feature.Output
	}
	return max(level, levelOfTasks(b.Tasks), levelOfTasks(b.FollowUp), levelOfTasks(b.OnSuccess))
}

// levelOfSettings is levelOfTasks for the names of a queue's settings.
func levelOfSettings(names []string) (level uint32) {
	levels := map[string]uint32{
		"keep_steps": feature.KeptSteps, "key_limits": feature.KeyOverrides,
		"ordered": feature.OrderedQueues, "require_signal_role": feature.NarrowRoles, "keep_output": feature.Output,
		"archive": feature.Archive, "archive_payloads": feature.Archive, "idempotency_window": feature.KeyWindows,
	}
	for _, name := range names {
		level = max(level, levels[name])
	}
	return level
}
