package rpc

import (
	"context"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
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
	set, out := &fsmpb.SetRetention{Count: req.GetRetainCount()}, new(taskraftv1.SetRetentionResponse)
	if _, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Linearizable}, func(m *fsm.Machine) {
		out.RetainCount, out.DeadLettersDeleted = m.RetainCount(), m.DeadLossOfRetention(set)
	}); err != nil {
		return nil, s.statusOf(err)
	}
	if req.GetValidateOnly() {
		return out, nil
	}
	cmd := command(ctx, nil, nil)
	cmd.Kind = &fsmpb.Command_SetRetention{SetRetention: set}
	res, _, err := s.node.Propose(ctx, cmd)
	if err != nil {
		return nil, s.statusOf(err)
	}
	out.RetainCount = res.Count
	return out, nil
}
