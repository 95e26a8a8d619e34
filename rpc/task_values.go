package rpc

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/archive"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/input/tasklimit"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// GetValue returns a value that a workflow has published, or the workflow's answer to a request
// from AskTask. If the request has a timeout, GetValue waits up to that long for the value.
func (s *Server) GetValue(ctx context.Context, req *taskraftv1.GetValueRequest) (*taskraftv1.GetValueResponse, error) {
	var v violations
	key := v.parseIDOrKey(req, req.Kind)
	v.checkStepName("name", req.GetName())
	v.text("request_id", req.GetRequestId(), tasklimit.MaxRequestID)
	if req.GetRequestId() != "" && req.GetAfter() != 0 {
		v.add("after", "cannot be combined with request_id")
	}
	wait := v.parseWaitTimeout(req.GetTimeout(), 0)
	if err := v.err(); err != nil {
		return nil, err
	}
	id := req.GetId()
	if id == 0 {
		var err error
		if id, err = s.latestTaskWithKey(ctx, key); err != nil {
			return nil, err
		}
	}
	return s.awaitValue(ctx, id, fsm.ValueQuery{Name: req.GetName(), After: req.GetAfter(), RequestID: req.GetRequestId()}, wait)
}

// AskTask sends a signal and waits for its answer.
func (s *Server) AskTask(ctx context.Context, req *taskraftv1.AskTaskRequest) (*taskraftv1.AskTaskResponse, error) {
	var v violations
	wait := v.parseWaitTimeout(req.GetTimeout(), defaultWait)
	if err := v.err(); err != nil {
		return nil, err
	}
	req.RequestId = cmp.Or(req.GetRequestId(), newRequestID(req.GetCall()))
	query := fsm.ValueQuery{Name: req.GetName(), RequestID: req.GetRequestId()}
	signal, start, err := s.parseSignal(ctx, req, req.Kind)
	if err != nil {
		return nil, err
	}
	signal.Ask = true
	sent, err := s.sendSignal(ctx, req, signal, start)
	id := sent.GetId()
	// This call may repeat a request that a task has already received. Its answer can then be
	// returned even if the task's record has been removed, or there is no capacity for a new
	// signal.
	if isTaskMissing(err) || status.Code(err) == codes.ResourceExhausted {
		id = s.findAskRecipient(ctx, signal)
	}
	if err != nil && id == 0 {
		return nil, askError(err)
	}
	got, err := s.awaitValue(ctx, id, query, wait)
	if err != nil {
		return nil, errorAfterDelivery(err)
	}
	return &taskraftv1.AskTaskResponse{
		Id: id, Answer: got.GetValue(), RequestId: query.RequestID, Started: sent.GetStarted(),
		State: got.GetState(), Queue: got.GetQueue(), Kind: got.GetKind(), Position: got.GetPosition(),
	}, nil
}

// newRequestID generates a request id for an AskTask call that has none. It derives the id from the
// call's client id and sequence number, so that every retry of the call gets the same one. If call
// is nil, the id is random.
func newRequestID(call *taskraftv1.Call) string {
	if call == nil {
		return rand.Text()
	}
	return fmt.Sprintf("%x-%d-%x", call.GetClientId(), call.GetSeq(), call.GetNonce())
}

// askError returns the error for an ask that was not delivered. It replaces the message of
// SIGNAL_DENIED, because asking requires more roles than signalling.
func askError(err error) error {
	if errorReason(err) == reason.SignalDenied {
		const text = "the token may not ask this task: it needs the roles signal and read in the task's queue. " +
			"The task's submitter needs neither, unless the queue has require_signal_role"
		return statusError(codes.PermissionDenied, reason.SignalDenied, text, nil)
	}
	return err
}

// errorAfterDelivery converts an error that occurs while AskTask waits for the answer, after its
// signal has been delivered. It replaces NOT_LEADER and NO_LEADER with OUTCOME_UNKNOWN, because
// those two would promise that the call had no effect.
func errorAfterDelivery(err error) error {
	if r := errorReason(err); r == reason.NotLeader || r == reason.NoLeader {
		return statusError(codes.Unavailable, reason.OutcomeUnknown, "leadership was lost before the task answered: repeat the request", nil)
	}
	return err
}

// findAskRecipient returns the id of the task that has already received ask, from an earlier try
// with the same request id. It finds the task even if its record has left the state. It returns 0
// if there is none.
func (s *Server) findAskRecipient(ctx context.Context, ask *fsmpb.Signal) (id uint64) {
	stale := leader.ReadOptions{Level: leader.Stale} // sufficient, because the leader has just rejected the request
	if ask.GetTask() == 0 {
		read := func(m *fsm.Machine) { id = m.TaskOfAsk(ask) }
		_, _ = s.node.Read(ctx, stale, read) // if the read fails, the rejection stands
		return id
	}
	// Try this master's cache of recently removed tasks first, because the archive may have the
	// task without its steps.
	t := s.node.Trimmed(ask.GetTask())
	if t == nil {
		r, _, err := s.findTask(ctx, stale, ask.GetTask())
		if err != nil {
			return 0
		}
		t = r.Task
	}
	if !fsm.HasReceived(t, ask.GetName(), ask.GetRequestId()) {
		return 0
	}
	return t.ID
}

// awaitValue returns the published value or the answer that q selects from a task. It blocks until
// that value exists or can no longer appear, but for no longer than wait.
func (s *Server) awaitValue(ctx context.Context, id uint64, q fsm.ValueQuery, wait time.Duration) (*taskraftv1.GetValueResponse, error) {
	t, known, pos, err := s.node.WaitValue(ctx, id, q, wait)
	if err != nil {
		return nil, s.toStatus(err)
	}
	r := archive.Record{Task: t}
	if t == nil {
		if r, err = s.readArchivedTask(ctx, id, known); err != nil {
			return nil, err
		}
	}
	if err := s.checkAndAuditRead(ctx, r.Task); err != nil { // the task may have moved to another queue during the wait
		return nil, err
	}
	if r.WithoutPayload {
		return nil, forgottenError(id, reason.RecordArchived, "task %d has finished, and its queue archives no values", id)
	}
	found, final := q.Find(r.Task)
	switch {
	case found != nil && found.Error != "":
		meta := map[string]string{"id": strconv.FormatUint(id, 10), "error": found.Error}
		return nil, statusError(codes.FailedPrecondition, reason.RequestRejected, fmt.Sprintf("task %d rejected the request: %s", id, found.Error), meta)
	case found == nil && final && q.RequestID != "":
		return nil, noAnswerError(r.Task, q)
	}
	out := &taskraftv1.GetValueResponse{Id: id, State: taskraftv1.TaskState(r.State), Queue: r.Queue, Kind: r.Kind, Position: s.position(pos)}
	if found != nil {
		out.Value = toAPIStep(found, true)
	}
	return out, nil
}

// noAnswerError returns an error that explains why task t will not answer the AskTask request that
// q identifies.
func noAnswerError(t *fsm.Task, q fsm.ValueQuery) error {
	state := strings.ToUpper(t.State.String())
	request := t.Steps().FindRequest(q.Name, q.RequestID)
	var detail string
	switch {
	case request != nil && request.Answered:
		detail = fmt.Sprintf("no longer has its answer to the request: it keeps the newest %d, up to %d MiB", fsm.KeptAnswers, fsm.KeptAnswerBytes>>20)
	case request != nil && request.Unreceived:
		detail = "has succeeded without receiving the request, so it is safe to ask again with a new request id"
	case request == nil && fsm.HasReceived(t, q.Name, q.RequestID):
		detail = "has restarted without answering the request, or no longer has the answer"
	default:
		detail = "is " + state + ", and has not answered the request"
	}
	meta := map[string]string{"id": strconv.FormatUint(t.ID, 10), "state": state}
	return statusError(codes.FailedPrecondition, reason.NoAnswer, fmt.Sprintf("task %d %s", t.ID, detail), meta)
}

// parseWaitTimeout validates the timeout of a long poll, and limits it to maxWait.
func (v *violations) parseWaitTimeout(timeout *durationpb.Duration, fallback time.Duration) time.Duration {
	if timeout == nil {
		return fallback
	}
	return min(time.Duration(v.duration("timeout", timeout, 0, 100*year)), maxWait)
}
