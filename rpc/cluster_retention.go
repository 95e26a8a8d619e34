package rpc

import (
	"context"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// SetRetention limits how many records of ended tasks are kept over all queues.
func (s *Server) SetRetention(ctx context.Context, req *taskraftv1.SetRetentionRequest) (*taskraftv1.SetRetentionResponse, error) {
	if !s.atLevel(ctx, feature.ClusterRetention) {
		return nil, statusError(codes.FailedPrecondition, reason.LevelRefused, "cluster-wide retention requires feature level 2: see taskraft cluster finalize", nil)
	}
	cmd := command(ctx, nil, nil)
	cmd.Kind = &fsmpb.Command_SetRetention{SetRetention: &fsmpb.SetRetention{Count: req.GetRetainCount()}}
	res, _, err := s.node.Propose(ctx, cmd)
	if err != nil {
		return nil, s.statusOf(err)
	}
	return &taskraftv1.SetRetentionResponse{RetainCount: res.Count}, nil
}
