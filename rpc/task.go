package rpc

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	defaultWait    = 30 * time.Second
	maxWait        = 60 * time.Second
	clientIDBytes  = 16
	maxReasonBytes = 256
)

// GetTask returns one task.
func (s *Server) GetTask(ctx context.Context, req *taskraftv1.GetTaskRequest) (*taskraftv1.GetTaskResponse, error) {
	var v violations
	read := leader.ReadOptions{Level: v.parseConsistency(req.GetConsistency(), leader.Linearizable), MinIndex: req.GetMinIndex()}
	if req.GetRequestId() == "" {
		key := v.parseIDOrKey(req, req.Kind)
		if err := v.err(); err != nil {
			return nil, err
		}
		return s.getTask(ctx, read, req.GetId(), key)
	}
	search := v.parseName(ctx, req)
	if err := v.err(); err != nil {
		return nil, err
	}
	id, err := s.findNamedTask(ctx, read, search)
	if err != nil {
		return nil, err
	}
	return s.getTask(ctx, leader.ReadOptions{Level: leader.Stale}, id, fsm.KeyQuery{})
}

// getTask returns the task with an id, or the holder of a unique key if id is 0.
func (s *Server) getTask(ctx context.Context, read leader.ReadOptions, id uint64, key fsm.KeyQuery) (*taskraftv1.GetTaskResponse, error) {
	var found *fsm.Task
	var known bool
	var waits int
	var needs, heldBy string
	var keptUntil int64
	var behind, errorGroup uint64
	var stuck []fsm.StuckHandler
	var archiveFor int64
	var keyErr error
	pos, err := s.node.Read(ctx, read, func(m *fsm.Machine) {
		if id == 0 {
			id, keyErr = visibleKeyHolder(ctx, m, key)
		}
		found, known = m.Task(id)
		found = m.WithNextRetryPolicy(found)
		waits, archiveFor = m.PendingParents(id), m.ArchiveFor()
		if found != nil {
			needs, heldBy = (&waitExplainer{m: m}).explain(found)
			keptUntil, behind = m.KeptUntil(found), m.WaitsBehind(found)
			errorGroup = m.ErrorGroup(found)
			if slices.ContainsFunc(found.Ended, wasToldToStop) {
				stuck = m.StuckHandlers(s.node.EstimateNow())
			}
		}
	})
	if err != nil {
		return nil, s.toStatus(err)
	}
	if keyErr != nil {
		return nil, keyErr
	}
	if found == nil {
		r, err := s.readArchivedTask(ctx, id, known)
		if err != nil {
			return nil, err
		}
		out := toAPIArchivedTask(r, true)
		out.KeptUntil = toTimestamp(r.KeptUntil(archiveFor))
		out.ErrorGroup = formatGroupID(r.DeadGroup())
		return &taskraftv1.GetTaskResponse{Task: out, Position: s.position(pos)}, nil
	}
	out := s.toLiveTask(found, true)
	out.WaitsFor = uint32(waits)
	out.WaitsForWorker = needs
	out.KeptUntil = toTimestamp(keptUntil)
	out.WaitsBehind = behind
	out.HeldBy = heldBy
	out.ErrorGroup = formatGroupID(errorGroup)
	markStuckAttempts(out, stuck)
	return &taskraftv1.GetTaskResponse{Task: out, Position: s.position(pos)}, nil
}

// WaitTask returns the task when it has finished, or in its current state when the timeout expires.
func (s *Server) WaitTask(ctx context.Context, req *taskraftv1.WaitTaskRequest) (*taskraftv1.WaitTaskResponse, error) {
	var v violations
	v.checkID(req.GetId())
	wait := v.parseWaitTimeout(req.GetTimeout(), defaultWait)
	if err := v.err(); err != nil {
		return nil, err
	}
	t, known, pos, err := s.node.WaitTask(ctx, req.GetId(), wait)
	if err != nil {
		return nil, s.toStatus(err)
	}
	if t == nil {
		r, err := s.readArchivedTask(ctx, req.GetId(), known)
		if err != nil {
			return nil, err
		}
		if !canAnswerWait(r) {
			return nil, resultNotArchivedError(r.ID)
		}
		return &taskraftv1.WaitTaskResponse{Task: toAPIArchivedTask(r, true), Done: true, Position: s.position(pos)}, nil
	}
	return &taskraftv1.WaitTaskResponse{Task: s.toLiveTask(t, true), Done: t.State.Terminal(), Position: s.position(pos)}, nil
}

// CancelTask cancels a waiting task immediately, or asks a running task to stop.
func (s *Server) CancelTask(ctx context.Context, req *taskraftv1.CancelTaskRequest) (*taskraftv1.CancelTaskResponse, error) {
	var v violations
	v.checkID(req.GetId())
	v.text("reason", req.GetReason(), maxReasonBytes)
	cmd := newCommand(ctx, &v, req.GetCall())
	if err := v.err(); err != nil {
		return nil, err
	}
	if err := s.reloadArchivedSaga(ctx, req.GetId()); err != nil {
		return nil, err
	}
	cmd.Kind = &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: []uint64{req.GetId()}, Reason: req.GetReason()}}
	o, t, pos, err := s.proposeForTask(ctx, cmd, req.GetId())
	if err != nil {
		return nil, err
	}
	return &taskraftv1.CancelTaskResponse{Outcome: toAPIOutcome(o), Task: t, Position: pos}, nil
}

// KillTask moves a waiting task to the DEAD state.
func (s *Server) KillTask(ctx context.Context, req *taskraftv1.KillTaskRequest) (*taskraftv1.KillTaskResponse, error) {
	var v violations
	v.checkID(req.GetId())
	v.text("reason", req.GetReason(), maxReasonBytes)
	cmd := newCommand(ctx, &v, req.GetCall())
	if err := v.err(); err != nil {
		return nil, err
	}
	cmd.Kind = &fsmpb.Command_Kill{Kill: &fsmpb.Kill{Tasks: []uint64{req.GetId()}, Reason: req.GetReason()}}
	o, t, pos, err := s.proposeForTask(ctx, cmd, req.GetId())
	if err != nil {
		return nil, err
	}
	return &taskraftv1.KillTaskResponse{Outcome: toAPIOutcome(o), Task: t, Position: pos}, nil
}

// proposeForTask proposes a command for one task, and returns the outcome and the task's updated
// record. It converts a rejection to a status with an explanation.
func (s *Server) proposeForTask(ctx context.Context, cmd *fsmpb.Command, id uint64) (fsm.Outcome, *taskraftv1.Task, *taskraftv1.Position, error) {
	res, pos, err := s.node.Propose(ctx, cmd)
	if err != nil {
		return 0, nil, nil, s.toStatus(err)
	}
	o := res.Outcome
	if len(res.Outcomes) == 1 {
		o = res.Outcomes[0]
	}
	if _, rejected := outcomeStatuses[o]; rejected {
		meta := map[string]string{"id": strconv.FormatUint(id, 10)}
		if o == fsm.NotTerminal {
			return 0, nil, nil, statusError(codes.FailedPrecondition, reason.NotTerminal, s.wrongStateMessage(ctx, cmd, id), meta)
		}
		if o == fsm.NotChangeable && len(res.IDs) > 0 {
			return 0, nil, nil, &absentRecordError{missingRecordError(id, res.IDs[0]), res.IDs[0]}
		}
		if o == fsm.ResultGone && len(res.IDs) > 0 {
			return 0, nil, nil, &absentRecordError{outcomeError(o, meta), res.IDs[0]}
		}
		if o == fsm.Forgotten && cmd.GetRetry() != nil {
			return 0, nil, nil, &absentRecordError{s.explainRemovedTask(ctx, id, outcomeError(o, meta)), id}
		}
		if o == fsm.NotChangeable {
			return 0, nil, nil, statusError(codes.FailedPrecondition, reason.NotChangeable, s.unchangeableMessage(ctx, cmd, id), meta)
		}
		if o == fsm.UniqueKeyTaken {
			return 0, nil, nil, s.keyTakenError(ctx, id)
		}
		if o == fsm.ParentFailed {
			meta["parent"] = strconv.FormatUint(res.IDs[0], 10)
			if s.localTask(ctx, res.IDs[0]) == nil {
				return 0, nil, nil, statusError(codes.FailedPrecondition, reason.ParentFailed,
					"the task depends on task "+meta["parent"]+", which did not succeed and has been removed: to run it anyway, retry it with at_once", meta)
			}
		}
		return 0, nil, nil, s.explainRemovedTask(ctx, id, outcomeError(o, meta))
	}
	if cmd.GetDelete() != nil {
		return o, nil, s.position(pos), nil
	}
	return o, s.changedTask(ctx, id), s.position(pos), nil
}

// changedTask returns the record of a task that a command has just changed. If retention has
// already removed the record, it returns a Task with only the id. That is not an error, because the
// command has taken effect.
func (s *Server) changedTask(ctx context.Context, id uint64) *taskraftv1.Task {
	r, archived, err := s.findTask(ctx, leader.ReadOptions{Level: leader.Stale}, id)
	switch {
	case archived:
		return toAPIArchivedTask(r, true)
	case err == nil:
		return toAPITask(r.Task, true)
	}
	if t := s.node.Trimmed(id); t != nil {
		return toAPITask(t, true)
	}
	return &taskraftv1.Task{Id: id}
}

// keyTakenError returns the error for the retry of a task whose unique key another task holds. It
// reads the holder after the command was rejected, and names it only to a caller that may see it.
func (s *Server) keyTakenError(ctx context.Context, id uint64) error {
	meta := map[string]string{"id": strconv.FormatUint(id, 10)}
	var holder *fsm.Task
	// blocked is true if the task that holds the unique key waits behind the task being retried, in
	// an ordered queue. Advising the caller to wait for it would then not help.
	var blocked bool
	r, archived, _ := s.findTask(ctx, leader.ReadOptions{Level: leader.Stale}, id)
	_, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) {
		holder = m.KeyHolder(id)
		if archived && r.Extras != nil {
			holder, _ = m.Task(m.TaskOfUniqueKey(m.UniqueKeyOf(r.Task)))
		}
		blocked = holder != nil && m.WaitsBehind(holder) == id
	})
	if err != nil || holder == nil || !canSeeTask(ctx, holder) {
		return outcomeError(fsm.UniqueKeyTaken, meta)
	}
	if holder.State == fsm.Dead {
		return deadKeyHolderError(holder.ID, meta)
	}
	if blocked {
		return keyHeldError(holder.ID, fmt.Sprintf("it waits behind task %d, so cancel it and retry, or delete task %[1]d to let it run", id), meta)
	}
	return keyHeldError(holder.ID, waitOrCancelAdvice, meta)
}

const waitOrCancelAdvice = "wait for it, or cancel it"

// deadKeyHolderMessage explains that a Dead task holds a unique key, and names the remedies.
func deadKeyHolderMessage(holder uint64) string {
	return fmt.Sprintf("task %d is DEAD, and keeps the unique key until it is resolved: "+
		"continue it with taskraft task retry %[1]d, or discard it and its unhandled signals with taskraft task delete %[1]d", holder)
}

func deadKeyHolderError(holder uint64, meta map[string]string) error {
	meta["holder"] = strconv.FormatUint(holder, 10)
	return statusError(outcomeStatuses[fsm.KeyHolderDead].code, reason.UniqueKeyTaken, deadKeyHolderMessage(holder), meta)
}

func keyHeldError(holder uint64, advice string, meta map[string]string) error {
	meta["holder"] = strconv.FormatUint(holder, 10)
	msg := fmt.Sprintf("the unfinished task %d has the same unique key: %s", holder, advice)
	return statusError(outcomeStatuses[fsm.UniqueKeyTaken].code, reason.UniqueKeyTaken, msg, meta)
}

// wrongStateMessage explains why a task cannot be retried or deleted. It reads the task after the
// command was rejected, so it omits the task's state if that has since changed to one that would be
// accepted.
func (s *Server) wrongStateMessage(ctx context.Context, cmd *fsmpb.Command, id uint64) string {
	rule := "only finished tasks can be deleted"
	accepted := []fsm.State{fsm.Succeeded, fsm.Dead, fsm.Cancelled}
	if cmd.GetRetry() != nil {
		rule = "only DEAD or CANCELLED tasks can be retried"
		accepted = accepted[1:]
	}
	var t *fsm.Task
	_, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) { t, _ = m.Task(id) })
	if err != nil || t == nil || slices.Contains(accepted, t.State) {
		return rule
	}
	if cmd.GetRetry() != nil && t.ScheduledFor() == fsm.ForRetry {
		rule = fmt.Sprintf("it already waits for a retry, which taskraft task update %d --now starts immediately", id)
	}
	return fmt.Sprintf("task %d is %s: %s", id, strings.ToUpper(t.State.String()), rule)
}

// taskNotFoundError returns the error for a task id that the state machine has no record for. If
// known is true, the task once existed, and the error is FORGOTTEN. Otherwise it is TASK_NOT_FOUND.
func taskNotFoundError(id uint64, known bool) error {
	meta := map[string]string{"id": strconv.FormatUint(id, 10)}
	if known {
		return outcomeError(fsm.Forgotten, meta)
	}
	return outcomeError(fsm.UnknownTask, meta)
}

func (v *violations) checkID(id uint64) {
	if id == 0 {
		v.add("id", "missing, want a task id of 1 or more")
	}
}

func (v *violations) parseConsistency(c taskraftv1.Consistency, fallback leader.Level) leader.Level {
	switch c {
	case taskraftv1.Consistency_CONSISTENCY_UNSPECIFIED:
		return fallback
	case taskraftv1.Consistency_LINEARIZABLE:
		return leader.Linearizable
	case taskraftv1.Consistency_STALE:
		return leader.Stale
	}
	v.add("consistency", "unknown value %d, want LINEARIZABLE or STALE", c)
	return fallback
}

// newCommand returns a command with the caller's principal and, if call is not nil, the call id. It
// adds an invalid call id to v.
func newCommand(ctx context.Context, v *violations, call *taskraftv1.Call) *fsmpb.Command {
	if call == nil {
		return &fsmpb.Command{Principal: principal(ctx, nil)}
	}
	switch {
	case len(call.GetClientId()) != clientIDBytes:
		v.add("call.client_id", "got %d bytes, want %d", len(call.GetClientId()), clientIDBytes)
		return &fsmpb.Command{}
	case call.GetSeq() == 0:
		v.add("call.seq", "got 0, want 1 or more")
	case call.GetAckedBelow() > call.GetSeq():
		v.add("call.acked_below", "got %d, want at most seq %d", call.GetAckedBelow(), call.GetSeq())
	}
	return &fsmpb.Command{
		Principal: principal(ctx, call.GetClientId()),
		Call: &fsmpb.Call{
			Client: call.GetClientId(), Seq: call.GetSeq(), AckedBelow: call.GetAckedBelow(), Repeat: call.GetRepeat(),
			Digest: callDigestFrom(ctx),
		},
	}
}

func remoteAddr(ctx context.Context) string {
	if p, ok := peer.FromContext(ctx); ok {
		return p.Addr.String()
	}
	return "unknown"
}
