package rpc

import (
	"context"
	"fmt"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// ReleaseAttachments frees the attached files of tasks that have succeeded.
func (s *Server) ReleaseAttachments(ctx context.Context, req *taskraftv1.ReleaseAttachmentsRequest) (*taskraftv1.ReleaseAttachmentsResponse, error) {
	if n := len(req.GetIds()); n > fsm.MaxBatch {
		return nil, invalidFieldError("ids", fmt.Sprintf("got %d, want at most %d", n, fsm.MaxBatch))
	}
	cmd := newCommand(ctx, nil, nil)
	cmd.Kind = &fsmpb.Command_ReleaseAttachments{ReleaseAttachments: &fsmpb.ReleaseAttachments{Tasks: req.GetIds()}}
	res, pos, err := s.node.Propose(ctx, cmd)
	switch {
	case err != nil:
		return nil, s.toStatus(err)
	case res.Outcome != fsm.Accepted:
		return nil, outcomeError(res.Outcome, nil)
	}
	return &taskraftv1.ReleaseAttachmentsResponse{Position: s.position(pos)}, nil
}
