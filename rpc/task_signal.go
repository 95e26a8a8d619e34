package rpc

import (
	"context"
	"strconv"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// SignalTask gives a task what it waits for, or will wait for.
func (s *Server) SignalTask(ctx context.Context, req *taskraftv1.SignalTaskRequest) (*taskraftv1.SignalTaskResponse, error) {
	var v violations
	v.idOrKey(req.GetId(), req.GetUniqueKey())
	v.stepName("name", req.GetName())
	if n := len(req.GetPayload()); n > s.cfg.MaxPayload {
		v.add("payload", "got %d bytes, want at most %d", n, s.cfg.MaxPayload)
	}
	v.text("content_type", req.GetContentType(), maxContentType)
	v.text("request_id", req.GetRequestId(), maxID)
	cmd := command(ctx, &v, req.GetCall())
	if err := v.err(); err != nil {
		return nil, err
	}
	if !s.atLevel(ctx, feature.Steps) {
		return nil, tooEarly(feature.Steps, "a signal")
	}
	if req.GetUniqueKey()+req.GetRequestId() != "" && !s.atLevel(ctx, feature.Workflows) {
		return nil, tooEarly(feature.Workflows, "a signal's unique_key or request_id")
	}
	cmd.Kind = &fsmpb.Command_Signal{Signal: &fsmpb.Signal{
		Task: req.GetId(), Name: req.GetName(), Payload: req.GetPayload(), ContentType: req.GetContentType(),
		UniqueKey: req.GetUniqueKey(), RequestId: req.GetRequestId(),
	}}
	res, pos, err := s.node.Propose(ctx, cmd)
	if err != nil {
		return nil, s.statusOf(err)
	}
	id := req.GetId()
	if len(res.IDs) == 1 {
		id = res.IDs[0]
	}
	if res.Outcome != fsm.Accepted && res.Outcome != fsm.Duplicate {
		return nil, s.explainForgotten(ctx, id, signalRefusal(res.Outcome, id, req))
	}
	return &taskraftv1.SignalTaskResponse{Outcome: outcome(res.Outcome), Position: s.position(pos), Id: id}, nil
}

// signalRefusal says why a task does not take a signal.
func signalRefusal(o fsm.Outcome, task uint64, req *taskraftv1.SignalTaskRequest) error {
	id := strconv.FormatUint(task, 10)
	meta := map[string]string{"id": id, "signal": req.GetName()}
	switch {
	case o == fsm.UnknownTask && task == 0:
		return noSuchKey(req.GetUniqueKey())
	case o == fsm.AlreadyTerminal:
		return statusError(codes.FailedPrecondition, reason.TaskEnded, "task "+id+" has already finished", meta)
	case o == fsm.Conflict:
		return statusError(codes.AlreadyExists, reason.SignalTaken, "task "+id+" has already received a different signal "+req.GetName()+", or has stopped waiting for it", meta)
	case o == fsm.QueueFull:
		return statusError(codes.ResourceExhausted, reason.QueueFull, "the queue of task "+id+" has reached its byte limit, and the task is not waiting for this signal", meta)
	case task == 0:
		delete(meta, "id")
	}
	return refusal(o, meta)
}

// idOrKey checks that a request names one task.
func (v *violations) idOrKey(id uint64, uniqueKey string) {
	switch {
	case uniqueKey == "":
		v.id(id)
	case id != 0:
		v.add("unique_key", "cannot be combined with id")
	}
	v.text("unique_key", uniqueKey, maxID)
}

func noSuchKey(key string) error {
	return statusError(codes.NotFound, reason.TaskNotFound, "no unfinished task has the unique key "+quoted(key), map[string]string{"unique_key": fsm.Clip(key, maxID)})
}
