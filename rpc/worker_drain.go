package rpc

import (
	"context"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// DrainWorker stops assigning ordinary tasks to a worker. With undo, it resumes assigning them.
func (s *Server) DrainWorker(ctx context.Context, req *taskraftv1.DrainWorkerRequest) (*taskraftv1.DrainWorkerResponse, error) {
	o, pos, err := s.proposeForWorker(ctx, req.GetWorkerId(), req.GetCall(), &fsmpb.Command{Kind: &fsmpb.Command_DrainWorker{
		DrainWorker: &fsmpb.DrainWorker{Worker: req.GetWorkerId(), Undo: req.GetUndo()},
	}})
	if err != nil {
		return nil, err
	}
	w, _, err := s.readWorker(ctx, req.GetWorkerId(), leader.ReadOptions{Level: leader.Stale})
	if err != nil {
		return nil, err
	}
	return &taskraftv1.DrainWorkerResponse{Outcome: toAPIOutcome(o), Worker: w, Position: s.position(pos)}, nil
}

// RemoveWorker closes a worker's session, and permanently rejects that worker process.
func (s *Server) RemoveWorker(ctx context.Context, req *taskraftv1.RemoveWorkerRequest) (*taskraftv1.RemoveWorkerResponse, error) {
	_, pos, err := s.proposeForWorker(ctx, req.GetWorkerId(), req.GetCall(), &fsmpb.Command{Kind: &fsmpb.Command_RemoveWorker{
		RemoveWorker: &fsmpb.RemoveWorker{Worker: req.GetWorkerId(), Force: req.GetForce()},
	}})
	if err != nil {
		return nil, err
	}
	return &taskraftv1.RemoveWorkerResponse{Position: s.position(pos)}, nil
}

// proposeForWorker proposes an operator's command for one worker.
func (s *Server) proposeForWorker(ctx context.Context, worker string, call *taskraftv1.Call, cmd *fsmpb.Command) (fsm.Outcome, leader.Position, error) {
	var v violations
	v.checkWorkerListName("worker_id", worker)
	base := newCommand(ctx, &v, call)
	if err := v.err(); err != nil {
		return 0, leader.Position{}, err
	}
	cmd.Principal, cmd.Call = base.Principal, base.Call
	res, pos, err := s.node.Propose(ctx, cmd)
	switch {
	case err != nil:
		return 0, pos, s.toStatus(err)
	case res.Outcome != fsm.Accepted && res.Outcome != fsm.Duplicate:
		return 0, pos, outcomeError(res.Outcome, map[string]string{"worker": worker})
	}
	return res.Outcome, pos, nil
}
