package rpc

import (
	"context"
	"strconv"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/input/tasklimit"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// parseUntil validates the deadline of a submit, and returns it in Unix nanoseconds. It returns 0
// if there is no deadline.
func (v *violations) parseUntil(at *timestamppb.Timestamp) int64 {
	if at == nil {
		return 0
	}
	if at.IsValid() && time.Until(at.AsTime()) > year {
		v.add("until", "got %s, want at most one year ahead", at.AsTime().Format(time.RFC3339))
		return 0
	}
	return v.parseRunAt("until", at)
}

// ForgetRequests releases request ids that the client no longer needs, because no further submit
// with them can take effect.
func (s *Server) ForgetRequests(ctx context.Context, req *taskraftv1.ForgetRequestsRequest) (*taskraftv1.ForgetRequestsResponse, error) {
	var v violations
	if n := len(req.GetRequestIds()); n > fsm.MaxBatch {
		v.add("request_ids", "got %d, want at most %d", n, fsm.MaxBatch)
	}
	for i, id := range req.GetRequestIds() {
		at := "request_ids[" + strconv.Itoa(i) + "]"
		if id == "" {
			v.add(at, "missing")
		}
		v.text(at, id, tasklimit.MaxRequestID)
	}
	if n := len(req.GetBatchRequests()); n > fsm.MaxBatch {
		v.add("batch_requests", "got %d, want at most %d", n, fsm.MaxBatch)
	}
	if n := len(req.GetBatchResults()); n > fsm.MaxBatch {
		v.add("batch_results", "got %d, want at most %d", n, fsm.MaxBatch)
	}
	cmd := newCommand(ctx, &v, req.GetCall())
	if err := v.err(); err != nil {
		return nil, err
	}
	cmd.Kind = &fsmpb.Command_ForgetRequests{ForgetRequests: &fsmpb.ForgetRequests{
		RequestIds: req.GetRequestIds(), BatchRequests: req.GetBatchRequests(), BatchResults: req.GetBatchResults(),
	}}
	res, pos, err := s.node.Propose(ctx, cmd)
	switch {
	case err != nil:
		return nil, s.toStatus(err)
	case res.Outcome != fsm.Accepted:
		return nil, outcomeError(res.Outcome, nil)
	}
	var now int64
	if _, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) { _, _, now = m.Position() }); err != nil {
		return nil, s.toStatus(err)
	}
	return &taskraftv1.ForgetRequestsResponse{Forgotten: res.Count, Position: s.position(pos), Time: toTimestamp(now)}, nil
}
