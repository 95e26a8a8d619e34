package client

import (
	"context"
	"fmt"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/internal/calls/leaderconn"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// A master ignores request fields that its version does not know. Before the client sends an option
// that the previous release lacks, it therefore asks the receiving master for its version. It skips that check once it knows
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
	if max(c.knownLevel.Load(), feature.Floor) >= level {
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
	return leaderconn.LevelError(fmt.Sprintf("master %s runs version %s, and this option needs a version with feature level %d: upgrade the masters first",
		s.GetName(), s.GetVersion(), level))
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
	if len(t.FollowUp) > 0 {
		return feature.EndCallbacks
	}
	return max(t.plainLevel(), featureLevelForTasks(t.OnSuccess), featureLevelForTasks(t.OnDead))
}

func (b *Batch) featureLevel() uint32 {
	return max(featureLevelForTasks(b.Tasks), featureLevelForTasks(b.FollowUp), featureLevelForTasks(b.OnSuccess))
}
