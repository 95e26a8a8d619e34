package rpc

import (
	"context"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/input/tasklimit"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	minSessionTTL    = time.Second
	maxSessionTTL    = 10 * time.Minute
	maxSessionQueues = 64
	// maxAborts limits how many attempts one heartbeat response tells a worker to abort. If the
	// worker holds more invalid attempts, it learns of the rest from later responses.
	maxAborts = 50_000
)

// RequestTask assigns tasks to a worker that polls instead of using a stream.
func (s *Server) RequestTask(ctx context.Context, req *taskraftv1.RequestTaskRequest) (*taskraftv1.RequestTaskResponse, error) {
	var v violations
	v.checkWorkerAndBoot(req.GetWorkerId(), req.GetBootId())
	v.parseLabels("labels", req.GetLabels())
	v.checkDeclarations(req.GetApp(), req.GetSchedules())
	if req.GetMax() == 0 {
		v.add("max", "got 0, want 1 or more")
	}
	if req.GetPollSeq() == 0 {
		v.add("poll_seq", "got 0, want 1 or more: the same number returns the same tasks")
	}
	limit := req.GetMax()
	if slots := req.GetSlots(); slots != 0 {
		limit = min(limit, slots)
	}
	poll := leader.Poll{
		Kinds: v.checkNames("kinds", req.GetKinds(), tasklimit.MaxKind), Programs: v.checkNames("programs", req.GetPrograms(), maxProgramBytes), Steps: req.GetSteps(), Blobs: clientSupportsBlobs(ctx),
		Worker: req.GetWorkerId(), Boot: req.GetBootId(), Queues: v.parseQueueWeights(req.GetQueues()),
		Labels: req.GetLabels(), Slots: int(min(req.GetSlots(), fsm.MaxSlots)), Held: req.GetHeld(), Host: remoteAddr(ctx),
		TTL: time.Duration(v.duration("ttl", req.GetTtl(), minSessionTTL, maxSessionTTL)), Has: v.parseResources("has", req.GetHas()),
		App: req.GetApp(), Schedules: req.GetSchedules(), Declarations: v.parseDeclarations(req.GetApp(), req.GetDeclarations()),
		Supervises: req.GetSupervises(), Compensates: req.GetCompensates(), Limits: v.parseKindLimits(req.GetLimits()),
		Seq:  req.GetPollSeq(),
		Max:  int(min(limit, fsm.MaxSlots)),
		Wait: min(time.Duration(v.duration("wait", req.GetWait(), 0, 100*year)), maxWait), Batch: req.GetBatch(),
		MaxBytes: maxPageBytes, MaxPayload: s.cfg.MaxPayload,
		Acknowledges: req.GetAcknowledges(),
	}
	if err := v.err(); err != nil {
		return nil, err
	}
	res, pos, err := s.node.Poll(ctx, poll)
	if err != nil {
		return nil, s.toStatus(err)
	}
	out := &taskraftv1.RequestTaskResponse{
		Assignments: truncateToPage(s.toSessionAssignments(make([]taskraftv1.Assignment, len(res.Tasks)), res.Tasks)), NoMoreTasks: res.NoMoreTasks,
		Ttl: durationpb.New(res.TTL), Position: s.position(pos),
	}
	if poll.App != "" || poll.Declarations != nil {
		out.Session = res.Session
	}
	return out, nil
}

// truncateToPage returns the leading assignments that fit into one response. The worker receives
// the rest with its next request, because that request does not list them as held.
//
// Usually all assignments fit, because the poll had a size limit. They can exceed it if another
// master has accepted larger tasks than this one does, or if large tasks were assigned at the last
// moment.
func truncateToPage(all []*taskraftv1.Assignment) []*taskraftv1.Assignment {
	var page pageBudget
	for i, a := range all {
		if !page.add(a) {
			return all[:i]
		}
	}
	return all
}

// CompleteTask reports that an attempt has succeeded.
func (s *Server) CompleteTask(ctx context.Context, req *taskraftv1.CompleteTaskRequest) (*taskraftv1.CompleteTaskResponse, error) {
	item := new(fsmpb.Completion)
	if err := s.parseCompletion(item, req.GetCompletion()); err != nil {
		return nil, err
	}
	s.finalizeSpecs(item.FollowUp...)
	o, pos, err := s.proposeReport(ctx, req.GetWorkerId(), req.GetBootId(), &fsmpb.Command{Kind: &fsmpb.Command_Complete{Complete: &fsmpb.Complete{
		Worker: req.GetWorkerId(), Boot: req.GetBootId(), Items: []*fsmpb.Completion{item},
	}}})
	if err != nil {
		return nil, err
	}
	return &taskraftv1.CompleteTaskResponse{Outcome: o, Position: pos}, nil
}

// FailTask reports that an attempt has finished without success.
func (s *Server) FailTask(ctx context.Context, req *taskraftv1.FailTaskRequest) (*taskraftv1.FailTaskResponse, error) {
	item, err := s.parseFailureReport(ctx, req.GetFailure())
	if err != nil {
		return nil, err
	}
	cmd := &fsmpb.Command{Kind: &fsmpb.Command_Fail{Fail: &fsmpb.Fail{
		Worker: req.GetWorkerId(), Boot: req.GetBootId(), Items: []*fsmpb.Failure{item},
	}}}
	o, pos, err := s.proposeReport(ctx, req.GetWorkerId(), req.GetBootId(), cmd)
	if err != nil {
		return nil, err
	}
	return &taskraftv1.FailTaskResponse{Outcome: o, Position: pos}, nil
}

// proposeReport proposes the command for a worker's single report, and returns its outcome.
func (s *Server) proposeReport(ctx context.Context, worker, boot string, cmd *fsmpb.Command) (taskraftv1.Outcome, *taskraftv1.Position, error) {
	var v violations
	v.checkWorkerAndBoot(worker, boot)
	if err := v.err(); err != nil {
		return 0, nil, err
	}
	cmd.Principal = workerPrincipal(ctx, worker)
	res, pos, err := s.node.Propose(ctx, cmd)
	if err != nil {
		return 0, nil, s.toStatus(err)
	}
	if len(res.Outcomes) != 1 {
		return 0, nil, outcomeError(res.Outcome, nil)
	}
	return toAPIOutcome(res.Outcomes[0]), s.position(pos), nil
}

// Heartbeat keeps the session of a polling worker alive.
func (s *Server) Heartbeat(ctx context.Context, req *taskraftv1.HeartbeatRequest) (*taskraftv1.HeartbeatResponse, error) {
	var v violations
	v.checkWorkerAndBoot(req.GetWorkerId(), req.GetBootId())
	if err := v.err(); err != nil {
		return nil, err
	}
	progress := parseProgress(req.GetProgress())
	output, _ := parseOutput(req.GetOutput()) // invalid chunks are dropped, and readers see a gap
	aborted, ttl, err := s.node.Heartbeat(ctx, req.GetWorkerId(), req.GetBootId(), req.GetHeld())
	if err == nil && req.GetBlocked() {
		err = s.node.Blocked(ctx, req.GetWorkerId(), req.GetBootId(), req.GetHeld())
	}
	if err != nil {
		return nil, s.toStatus(err)
	}
	if len(progress)+len(output) > 0 {
		if err := s.node.AddLive(ctx, req.GetWorkerId(), progress, output); err != nil {
			return nil, s.toStatus(err)
		}
	}
	if running := req.GetRunning(); running != nil {
		if err := s.node.SetRunningSteps(ctx, req.GetWorkerId(), parseRunningSteps(running)); err != nil {
			return nil, s.toStatus(err)
		}
	}
	return &taskraftv1.HeartbeatResponse{Aborts: toAPIAborts(aborted[:min(len(aborted), maxAborts)]), Ttl: durationpb.New(ttl), Position: s.position(s.node.Position())}, nil
}

func (v *violations) parseQueueWeights(in []*taskraftv1.QueueWeight) []fsm.QueueWeight {
	if n := len(in); n == 0 || n > maxSessionQueues {
		v.add("queues", "got %d, want 1 to %d", n, maxSessionQueues)
		return nil
	}
	out := make([]fsm.QueueWeight, len(in))
	for i, q := range in {
		v.checkQueueName("queues", q.GetQueue())
		out[i] = fsm.QueueWeight{Queue: q.GetQueue(), Weight: max(q.GetWeight(), 1), Slots: min(q.GetSlots(), fsm.MaxSlots)}
	}
	return out
}

// emptyResultDigest is the digest of a completion without a result, which is the common case.
var emptyResultDigest = digestParts(nil, nil)

// parseCompletion validates a completion, and stores its log form and its digest in out, which must
// be empty.
func (s *Server) parseCompletion(out *fsmpb.Completion, c *taskraftv1.Completion) error {
	if c == nil {
		return invalidFieldError("completion", "missing")
	}
	if err := s.checkResultSize(c.GetTask(), c.GetResult()); err != nil {
		return err
	}
	if len(c.GetContentType()) > tasklimit.MaxContentType {
		return invalidFieldError("completion.content_type", "too long")
	}
	out.Task = c.GetTask()
	out.Fence = c.GetFence()
	out.Result = c.GetResult()
	out.ContentType = c.GetContentType()
	out.Digest = emptyResultDigest
	if len(c.GetResult())+len(c.GetContentType()) > 0 {
		out.Digest = digestParts(c.GetResult(), []byte(c.GetContentType()))
	}
	if len(c.GetResultBlob())+len(c.GetAttachments()) > 0 {
		var v violations
		s.checkValue(&v, "completion.result", c.GetResult(), c.GetResultBlob(), s.cfg.MaxResult)
		s.checkBlobRefs(&v, "completion.attachments", c.GetAttachments()...)
		if v.err() != nil {
			return followUpError{v.err()}
		}
		out.ResultBlob, out.Attachments = c.GetResultBlob(), c.GetAttachments()
		out.Digest ^= digestParts([]byte(out.ResultBlob), []byte(strings.Join(out.Attachments, " ")))
	}
	if len(c.GetSignals()) > 0 {
		var v violations
		out.Signals = v.parseReceivedSignals(c.GetSignals())
		if v.err() != nil {
			return followUpError{v.err()}
		}
	}
	if len(c.GetFollowUp()) > 0 {
		var v violations
		out.FollowUp = s.parseFollowUps(&v, "completion.follow_up", c.GetFollowUp())
		if err := v.err(); err != nil {
			return followUpError{err}
		}
		out.Digest = followUpDigest(out.Digest, out.FollowUp)
		setFollowUpContexts(c.GetFollowUp(), out.FollowUp, traceContext{})
	}
	return nil
}

// retryDelay returns the delay before a failed task's next attempt in nanoseconds, or 0 to use the
// task's backoff. Handlers often take the delay from another server's response, so a negative or
// excessive delay is clamped instead of rejected.
func retryDelay(f *taskraftv1.Failure) int64 {
	delay := f.GetRetryAfter().AsDuration()
	if delay < 0 || (delay == 0 && f.GetSnooze() && f.RetryAfter != nil) {
		return int64(time.Millisecond)
	}
	return int64(min(delay, tasklimit.MaxDelay))
}

// parseFailure validates a failure and converts it to its log form, including its digest.
func (s *Server) parseFailure(f *taskraftv1.Failure) (*fsmpb.Failure, error) {
	if f == nil {
		return nil, invalidFieldError("failure", "missing")
	}
	if err := s.checkResultSize(f.GetTask(), f.GetResult()); err != nil {
		return nil, err
	}
	var v violations
	s.checkValue(&v, "failure.result", f.GetResult(), f.GetResultBlob(), s.cfg.MaxResult)
	after := retryDelay(f)
	if f.GetSnooze() && after == 0 {
		v.add("failure.retry_after", "missing: a snooze needs a duration")
	}
	if f.GetPermanent() && (f.GetSnooze() || after != 0) {
		v.add("failure.permanent", "contradicts retry_after and snooze")
	}
	if _, known := holdScopes[f.GetHold()]; !known {
		v.add("failure.hold", "unknown value %d", f.GetHold())
	} else if f.GetHold() != 0 && !f.GetSnooze() {
		v.add("failure.hold", "not allowed without snooze")
	}
	if len(f.GetContentType()) > tasklimit.MaxContentType {
		v.add("failure.content_type", "too long")
	}
	if err := v.err(); err != nil {
		return nil, err
	}
	flags := []byte{0}
	if f.GetPermanent() {
		flags[0] |= 1
	}
	if f.GetSnooze() {
		flags[0] |= 2
	}
	text := fsm.Clip(f.GetError(), fsm.MaxError)
	item := &fsmpb.Failure{
		Task: f.GetTask(), Fence: f.GetFence(), Error: text, Permanent: f.GetPermanent(), RetryAfter: after,
		Snooze: f.GetSnooze(), Result: f.GetResult(), ResultBlob: f.GetResultBlob(), ContentType: f.GetContentType(),
		Digest: digestParts([]byte(text), append(flags, f.GetResultBlob()...), f.GetResult(), []byte(f.GetContentType())),
	}
	return item, nil
}

// holdScopes converts the API's scopes of a hold to the state machine's.
var holdScopes = map[taskraftv1.HoldScope]fsm.HoldScope{
	taskraftv1.HoldScope_HOLD_SCOPE_UNSPECIFIED: fsm.HoldNothing,
	taskraftv1.HoldScope_HOLD_QUEUE:             fsm.HoldQueue,
	taskraftv1.HoldScope_HOLD_KEY:               fsm.HoldKey,
}

// checkResultSize rejects a result that is too large. The task's attempt stays valid.
func (s *Server) checkResultSize(task uint64, result []byte) error {
	if len(result) <= s.cfg.MaxResult {
		return nil
	}
	var v violations
	v.add("result", "task %d: got %d bytes, want at most %d", task, len(result), s.cfg.MaxResult)
	return statusError(codes.ResourceExhausted, reason.InvalidField, v.message(1), map[string]string{"field": "result"})
}

func invalidFieldError(field, description string) error {
	var v violations
	v.add(field, "%s", description)
	return v.err()
}
