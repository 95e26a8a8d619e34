package client

import (
	"context"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// A master ignores the fields of a request that its version does not know. So the client checks the
// version before it sends an option whose loss would change what a call does.

// requireLeaderLevel fails if the leader's version does not know a feature level. Once the cluster has
// reached that level, it makes no further call.
func (c *Client) requireLeaderLevel(ctx context.Context, op string, level uint32) error {
	if c.level.Load() >= level {
		return nil
	}
	var s *taskraftv1.GetStatusResponse
	if err := c.follow.Do(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		s, err = taskraftv1.NewClusterServiceClient(conn).GetStatus(ctx, &taskraftv1.GetStatusRequest{})
		return err
	}); err != nil {
		return wrap(op, err, false)
	}
	if s.GetFeatureLevel() >= level {
		c.level.Store(s.GetFeatureLevel())
		return nil
	}
	leader, err := c.Leader(ctx) // any master may have answered
	if err == nil {
		s, err = c.Status(ctx, leader.Addr)
	}
	if err != nil {
		return err
	}
	return knowsLevel(op, s, level)
}

func knowsLevel(op string, s *taskraftv1.GetStatusResponse, level uint32) error {
	if s.GetNewestFeatureLevel() >= level {
		return nil
	}
	return &Error{
		Op: op, Code: codes.FailedPrecondition, Reason: reason.LevelRefused,
		Message: fmt.Sprintf("master %s runs version %s, and this option needs feature level %d: upgrade the masters first", s.GetName(), s.GetVersion(), level),
	}
}

// requireOptions is requireLeaderLevel for the options of tasks.
func (c *Client) requireOptions(ctx context.Context, op string, lists ...[]Task) error {
	for _, tasks := range lists {
		if hasDeadline(tasks) {
			return c.requireLeaderLevel(ctx, op, feature.Workflows)
		}
	}
	return nil
}

func hasDeadline(tasks []Task) bool {
	for i := range tasks {
		if t := &tasks[i]; t.Deadline != 0 || hasDeadline(t.OnSuccess) || hasDeadline(t.OnDead) {
			return true
		}
	}
	return false
}
