package rpc

import (
	"context"
	"fmt"
	"strconv"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/input/tasklimit"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxSignalNames limits the distinct signal names in a workflow's history. It allows for the
// signals that the handler has waited for, and for those that arrived before it waited.
const maxSignalNames = 2 * fsm.MaxSteps

// signalRequest has the fields that SignalTaskRequest and AskTaskRequest share.
type signalRequest interface {
	keyedRequest
	GetName() string
	GetPayload() []byte
	GetContentType() string
	GetRequestId() string
	GetStart() *taskraftv1.TaskSpec
	GetCall() *taskraftv1.Call
}

// SignalTask sends a signal to a task, which may already be waiting for it or may wait for it
// later.
func (s *Server) SignalTask(ctx context.Context, req *taskraftv1.SignalTaskRequest) (*taskraftv1.SignalTaskResponse, error) {
	signal, start, err := s.parseSignal(ctx, req, req.Kind)
	if err != nil {
		return nil, err
	}
	return s.sendSignal(ctx, req, signal, start)
}

// parseSignal validates and converts a signal. kind is the request's optional kind. start is the task of a
// signal-with-start, or nil.
func (s *Server) parseSignal(ctx context.Context, req signalRequest, kind *string) (_ *fsmpb.Signal, start *fsmpb.TaskSpec, _ error) {
	var v violations
	key := v.parseIDOrKey(req, kind)
	v.checkStepName("name", req.GetName())
	if req.GetName() == fsm.CancellationKey.Name {
		v.add("name", "is reserved for the cancellation of sagas")
	}
	if n := len(req.GetPayload()); n > s.cfg.MaxPayload {
		v.add("payload", "got %d bytes, want at most %d", n, s.cfg.MaxPayload)
	}
	v.text("content_type", req.GetContentType(), tasklimit.MaxContentType)
	v.text("request_id", req.GetRequestId(), tasklimit.MaxRequestID)
	start = s.parseStartSpec(&v, req)
	if start != nil {
		if (key.Queue != "" && key.Queue != start.Queue) || (key.HasKind && key.Kind != start.Kind) {
			v.add("start", "want the queue and kind that the request names for its unique key")
		}
		key = key.In(fsm.KeyScope{Queue: start.Queue, Kind: start.Kind})
	}
	switch err := v.err(); {
	case err != nil:
		return nil, nil, err
	}
	// A Dead workflow keeps its key, or the next signal would start another one without its state.
	if start != nil && req.GetStart().GetUniqueUntil() == taskraftv1.UniqueUntil_UNIQUE_UNTIL_UNSPECIFIED {
		start.UniqueUntilResolved = !s.isBelowLevel(&v, feature.PassedSignals)
	}
	signal := &fsmpb.Signal{
		Task: req.GetId(), Name: req.GetName(), Payload: req.GetPayload(), ContentType: req.GetContentType(),
		UniqueKey: key.Key, RequestId: req.GetRequestId(),
	}
	if (key.Queue != "" || key.HasKind) && !s.isBelowLevel(&v, feature.KeyScopes) {
		signal.Queue = key.Queue
		if key.HasKind {
			signal.Kind = &key.Kind
		}
	}
	return signal, start, nil
}

// sendSignal proposes the signal of a request, and its task start unless that is nil.
func (s *Server) sendSignal(ctx context.Context, req signalRequest, signal *fsmpb.Signal, start *fsmpb.TaskSpec) (_ *taskraftv1.SignalTaskResponse, err error) {
	var v violations
	cmd := newCommand(ctx, &v, req.GetCall())
	if err := v.err(); err != nil {
		return nil, err
	}
	cmd.Kind = &fsmpb.Command_Signal{Signal: signal}
	var res fsm.Result
	if start != nil {
		specs := []*fsmpb.TaskSpec{start}
		cmd.Kind = &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: specs, Signal: signal}}
		trace := s.startSubmitTrace(ctx)
		trace.setContexts([]*taskraftv1.TaskSpec{req.GetStart()}, specs)
		s.finalizeSpecs(start)
		defer func() { trace.end(res, err) }()
	}
	res, pos, err := s.node.Propose(ctx, cmd)
	if err != nil {
		return nil, s.toStatus(err)
	}
	submitted := len(res.Outcomes) > 0
	if submitted && res.Outcome != fsm.Accepted {
		return nil, submitError(cmd, res)
	}
	id := req.GetId()
	if len(res.IDs) == 1 {
		id = res.IDs[0]
	}
	if res.Outcome == fsm.KeyAmbiguous {
		return nil, s.explainAmbiguousSignal(ctx, signal)
	}
	if res.Outcome != fsm.Accepted && res.Outcome != fsm.Duplicate {
		return nil, s.explainRemovedTask(ctx, id, signalError(res.Outcome, id, req))
	}
	return &taskraftv1.SignalTaskResponse{Outcome: toAPIOutcome(res.Outcome), Position: s.position(pos), Id: id, Started: submitted}, nil
}

// parseStartSpec validates and converts the task of a signal-with-start. It returns nil if the
// request has no such task.
func (s *Server) parseStartSpec(v *violations, req signalRequest) *fsmpb.TaskSpec {
	if req.GetStart() == nil {
		return nil
	}
	in := proto.CloneOf(req.GetStart())
	if req.GetUniqueKey() == "" || (in.UniqueKey != "" && in.UniqueKey != req.GetUniqueKey()) {
		v.add("unique_key", "want the unique key of the task to start")
	}
	in.UniqueKey = req.GetUniqueKey()
	spec := s.parseSpec(v, "start.", in)
	if spec.GetBroadcast() != nil || spec.GetReplace() || spec.GetUniqueUntilStart() || len(in.After)+len(in.AfterItems) > 0 {
		v.add("start", "must hold its unique key until it has finished, and cannot be a broadcast, be debounced or have dependencies")
	}
	return spec
}

// parseReceivedSignals validates and converts a completion's report of the signals that its handler
// received.
func (v *violations) parseReceivedSignals(in []*taskraftv1.ReceivedSignals) (out []*fsmpb.ReceivedSignals) {
	if len(in) > maxSignalNames {
		v.add("completion.signals", "got %d names, want at most %d", len(in), maxSignalNames)
		return nil
	}
	for _, r := range in {
		v.checkStepName("completion.signals", r.GetName())
		out = append(out, &fsmpb.ReceivedSignals{Name: r.GetName(), Count: r.GetCount(), NonePending: r.GetNonePending()})
	}
	return out
}

// explainAmbiguousSignal returns the error for a signal whose unique key has no single recipient.
func (s *Server) explainAmbiguousSignal(ctx context.Context, signal *fsmpb.Signal) error {
	err := outcomeError(fsm.KeyAmbiguous, keyMetadata(signal.GetUniqueKey()))
	read := func(m *fsm.Machine) { err = ambiguousKeyError(ctx, m, fsm.KeyOfSignal(signal)) }
	_, _ = s.node.Read(ctx, leader.ReadOptions{Level: leader.Stale}, read) // if the read fails, the error names no scopes
	return err
}

// signalError returns the status for a signal that a task has rejected.
func signalError(o fsm.Outcome, task uint64, req signalRequest) error {
	id := strconv.FormatUint(task, 10)
	meta := map[string]string{"id": id, "signal": req.GetName()}
	switch {
	case o == fsm.UnknownTask && task == 0:
		return keyNotFoundError(req.GetUniqueKey())
	case o == fsm.KeyHolderDead:
		return deadKeyHolderError(task, meta)
	case o == fsm.AlreadyTerminal:
		return statusError(codes.FailedPrecondition, reason.TaskEnded, "task "+id+" has already finished, or is being cancelled", meta)
	case o == fsm.Conflict:
		return statusError(codes.AlreadyExists, reason.SignalTaken, "task "+id+" has already received a different signal "+req.GetName()+", or has stopped waiting for it", meta)
	case o == fsm.StepsFull:
		text := fmt.Sprintf("task %d has no room for this signal: it holds about %d signals of %d MiB in total until its handler restarts", task, fsm.MaxSteps, fsm.MaxStepBytes>>20)
		return statusError(codes.ResourceExhausted, reason.StepsFull, text, meta)
	case o == fsm.QueueFull:
		return statusError(codes.ResourceExhausted, reason.QueueFull, "the queue of task "+id+" has reached its byte limit, and the task is not waiting for this signal", meta)
	case task == 0:
		delete(meta, "id")
	}
	return outcomeError(o, meta)
}
