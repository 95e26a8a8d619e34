package rpc

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// beforeRetryProposal lets a test change the state after a retry has read its records.
var beforeRetryProposal atomic.Pointer[func(id uint64)]

// RetryTask runs a DEAD or CANCELLED task again, with a fresh set of attempts. Below feature level
// 2, the state machine does not retry dependents, and a retried task does not wait for its
// dependencies again.
func (s *Server) RetryTask(ctx context.Context, req *taskraftv1.RetryTaskRequest) (*taskraftv1.RetryTaskResponse, error) {
	resp, err := s.retryTask(ctx, req)
	// A task that is not finished may have been retried by a call that was interrupted.
	if err != nil && errorReason(err) != reason.NotTerminal {
		return nil, err
	}
	warnings, dependentsErr := s.retryArchivedDependents(ctx, req.Dependents)
	if err := cmp.Or(dependentsErr, err); err != nil {
		return nil, err
	}
	resp.Warnings = append(resp.Warnings, warnings...)
	return resp, nil
}

// absentRecordError is the rejection of a retry for a record that was not in the state, and did not
// come with the command.
type absentRecordError struct {
	status error // for the caller
	task   uint64
}

func (e *absentRecordError) Error() string { return e.status.Error() }

// retryTask is RetryTask without the archived dependents. Retention can move a record to the archive
// between the read of the records and the proposal. retryTask therefore proposes the retry again for
// as long as the record that it has lacked is in a new place.
func (s *Server) retryTask(ctx context.Context, req *taskraftv1.RetryTaskRequest) (*taskraftv1.RetryTaskResponse, error) {
	type archivedRecord struct{ task, number uint64 }
	tried := make(map[archivedRecord]bool)
	for round := uint64(0); ; round++ {
		resp, err := s.proposeRetry(ctx, req, round)
		absent, ok := errors.AsType[*absentRecordError](err)
		if !ok {
			return resp, err
		}
		r, archived, err := s.findTask(ctx, leader.ReadOptions{Level: leader.Stale}, absent.task)
		if err != nil && !isTaskMissing(err) {
			return nil, err
		}
		place := archivedRecord{absent.task, r.Number}
		if err != nil || tried[place] {
			return nil, absent.status
		}
		// Other retries can load a related task into the state any number of times.
		tried[place] = archived || absent.task == req.GetId()
	}
}

// numberRound gives a later proposal of a call a client ID of its own, because the state machine
// answers the call's ID with the first rejection. A repeat of the call derives the same IDs, so the
// call still takes effect only once (S3).
func numberRound(call *fsmpb.Call, round uint64) {
	if call == nil || round == 0 {
		return
	}
	id := sha256.Sum256(binary.AppendUvarint(slices.Clone(call.Client), round))
	call.Client = id[:clientIDBytes]
	call.Repeat = false // round 0 has shown that the state machine remembers the client
}

// proposeRetry validates the retry of one task, and proposes it with the archived records that it
// needs. round counts the call's earlier proposals.
func (s *Server) proposeRetry(ctx context.Context, req *taskraftv1.RetryTaskRequest, round uint64) (*taskraftv1.RetryTaskResponse, error) {
	var v violations
	v.checkID(req.GetId())
	v.text("from_step", req.GetFromStep(), maxStepNameBytes)
	if req.GetFromStep() != "" && req.KeepSteps != nil {
		v.add("keep_steps", "cannot be combined with from_step")
	}
	change := s.parseRetryChanges(&v, req)
	cmd := newCommand(ctx, &v, req.GetCall())
	if err := v.err(); err != nil {
		return nil, err
	}
	numberRound(cmd.Call, round)
	if redoOf(req).All && !s.hasFeatureLevel(ctx, feature.ChosenSteps) {
		return nil, featureLevelError(feature.ChosenSteps, "a retry from the start")
	}
	erased := s.node.Erased().Count()
	r, archived, err := s.findTask(ctx, leader.ReadOptions{Level: leader.Stale}, req.GetId())
	if archived {
		if err := s.checkArchivedRetry(ctx, req, r); err != nil {
			return nil, err
		}
	}
	if err != nil && !isTaskMissing(err) { // a missing task is left for the state machine to report
		return nil, err
	}
	retry := &fsmpb.Retry{Tasks: []uint64{req.GetId()}, FromStep: req.GetFromStep(), Change: change}
	if err == nil {
		if err := chooseRepeatedSteps(retry, req, r.Task); err != nil {
			return nil, err
		}
	}
	if req.Payload != nil {
		if err := s.checkNewPayload(ctx, req.GetId(), change); err != nil {
			return nil, err
		}
	}
	retry.Dependents, retry.AtOnce = s.retriesDependents(ctx, req.Dependents), req.GetAtOnce()
	if req.KeepSteps != nil && s.hasFeatureLevel(ctx, feature.ChosenSteps) {
		retry.KeepSteps = req.KeepSteps
	}
	if err == nil {
		if err := s.attachArchived(ctx, retry, r, archived, erased); err != nil {
			return nil, err
		}
	}
	if hook := beforeRetryProposal.Load(); hook != nil {
		(*hook)(req.GetId())
	}
	cmd.Kind = &fsmpb.Command_Retry{Retry: retry}
	_, t, pos, err := s.proposeForTask(ctx, cmd, req.GetId())
	if err != nil {
		return nil, err
	}
	return &taskraftv1.RetryTaskResponse{Task: t, Position: pos, Warnings: v.warnings}, nil
}

// chooseRepeatedSteps checks the steps of t that req asks to run again. A retry from a step in
// fsm.KeptFailures drops only the failures of that step, because the other compensations must not run again.
func chooseRepeatedSteps(retry *fsmpb.Retry, req *taskraftv1.RetryTaskRequest, t *fsm.Task) error {
	switch {
	case !redoOf(req).IsSet():
	case slices.Contains(fsm.KeptFailures(t), req.GetFromStep()):
		retry.FromStep, retry.FailedStep = "", req.GetFromStep()
	case !req.GetAtOnce():
		return checkCompensatedSteps(t, redoOf(req))
	}
	return nil
}

// redoOf returns the steps that a retry runs again.
func redoOf(req *taskraftv1.RetryTaskRequest) fsm.Redo {
	return fsm.RedoOf(&fsmpb.Retry{FromStep: req.GetFromStep(), KeepSteps: req.KeepSteps})
}

// retriesDependents returns the value of a retry's optional field dependents.
func (s *Server) retriesDependents(ctx context.Context, field *bool) bool {
	if field != nil {
		return *field
	}
	return s.hasFeatureLevel(ctx, feature.WholeRetries)
}

// checkCompensatedSteps rejects a retry from a step that would drop a saga's compensations but keep
// steps that they may have undone. For example, an order would be shipped although it had been
// refunded. It also rejects any such retry while a compensation is owed, which would be lost, or
// would run beside the repeat of the others.
func checkCompensatedSteps(t *fsm.Task, redo fsm.Redo) error {
	if owesCompensations(t) {
		return statusError(codes.FailedPrecondition, reason.Compensated, fmt.Sprintf(
			"task %d has not finished its compensations, and running steps again could lose or repeat some of them: "+
				"first retry the task with all its steps, or accept that with at_once (--at-once)", t.ID,
		), map[string]string{"id": strconv.FormatUint(t.ID, 10)})
	}
	from := redo.From
	kept, _ := redo.Kept(t.Steps())
	if !t.State.Terminal() || fsm.CountFailedSagas(kept) == fsm.CountFailedSagas(t.Steps().Done) {
		return nil
	}
	for _, step := range slices.Backward(kept) {
		if step.Error == "" && (step.Kind == fsm.StepRun || step.Kind == fsm.StepCall) {
			return statusError(codes.FailedPrecondition, reason.Compensated, fmt.Sprintf(
				"task %d has run compensations, and a retry from %s would take %s as done although it may have been undone: "+
					"retry from an earlier step, submit a new task, or accept that with at_once (--at-once)", t.ID, quoted(from), quoted(step.Name),
			), map[string]string{"id": strconv.FormatUint(t.ID, 10), "step": step.Name})
		}
	}
	return nil
}
