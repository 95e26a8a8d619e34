package rpc

import (
	"context"
	"fmt"
	"math"
	"strconv"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/archive"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const payloadNotKeptMessage = "its payload was not kept: give one with the retry"

// checkArchivedRetry validates the retry of an archived task before a command is proposed. It makes
// the checks that need only the archived record, and those that the state machine cannot make
// because they require a search of the archive.
func (s *Server) checkArchivedRetry(ctx context.Context, req *taskraftv1.RetryTaskRequest, r archive.Record) error {
	switch to := req.GetChanges().GetQueue(); {
	case r.State == fsm.Succeeded:
		return statusError(codes.FailedPrecondition, reason.NotTerminal,
			fmt.Sprintf("task %d is SUCCEEDED: only DEAD or CANCELLED tasks can be retried", r.ID), map[string]string{"id": strconv.FormatUint(r.ID, 10)})
	case r.Broadcast() != nil || r.Target() != nil:
		return cannotRetryError(r.ID, "is a broadcast or one of its targets: submit it again")
	case r.IsReplaced():
		return cannotRetryError(r.ID, fmt.Sprintf("was replaced by task %d, whose newer payload must be the last to run", r.Extras.ReplacedBy))
	case r.WithoutPayload && req.Payload == nil:
		return cannotRetryError(r.ID, payloadNotKeptMessage)
	case r.ContentType == fsm.SealedType && req.Payload == nil && to != "" && to != r.Queue:
		return cannotRetryError(r.ID, "has an encrypted payload, which cannot be decrypted in another queue: submit it again there")
	case r.ContentType == fsm.SealedType && req.Payload != nil && req.ContentType == nil:
		return invalidFieldError("content_type", "missing: the task's payload is encrypted, so encrypt the new one too, and give its content type")
	case r.WithoutPayload && r.HasSteps && !redoOf(req).IsSet():
		return cannotRetryError(r.ID, "its workflow steps were not kept, so a retry repeats them all: to accept that, retry it from its start (--from-start)")
	case req.GetAtOnce():
		return nil
	}
	return s.checkNewestWithUniqueKey(ctx, r.Task)
}

// cannotRetryError returns a status error which says that an archived task cannot be retried.
// detail completes the sentence "task N is archived, and".
func cannotRetryError(id uint64, detail string) error {
	return statusError(codes.FailedPrecondition, reason.NotChangeable,
		fmt.Sprintf("task %d is archived, and %s", id, detail), map[string]string{"id": strconv.FormatUint(id, 10)})
}

// missingRecordError returns the error for an archived task that cannot be retried, because it
// needs a related task whose record cannot be loaded. id is the task being retried, and other is
// the related task. A lower id means that the related task is an input, such as a dependency. A
// higher id means that it is a child task.
func missingRecordError(id, other uint64) error {
	if other < id {
		return cannotRetryError(id, fmt.Sprintf("its input, task %d, cannot be loaded with it: to run it without that input, retry it with at_once (--at-once)", other))
	}
	return cannotRetryError(id, fmt.Sprintf(
		"its child task %d cannot be loaded with it, because the child's record is gone or the retry would load more than %d tasks: to call the child again, retry from its step (--from), which task get shows",
		other, fsm.MaxReloaded))
}

// checkNewestWithUniqueKey rejects the retry of an archived task if a later task has had the same
// unique key, because the retry would run an outdated payload after a newer one (S28). A submit
// that replaces an earlier task marks that task as replaced, but it cannot mark an archived record.
// This function therefore searches for a later task.
func (s *Server) checkNewestWithUniqueKey(ctx context.Context, t *fsm.Task) error {
	if t.Extras == nil || t.Extras.UniqueKey == "" || t.Extras.Batch != 0 {
		return nil
	}
	var held, complete, deleted bool
	var key fsm.KeyQuery
	_, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Linearizable}, func(m *fsm.Machine) {
		key = m.UniqueKeyOf(t)
		held, complete = m.TaskOfUniqueKey(key) != 0, m.ArchivesSuccessOf(t) && !m.MayHaveUnarchivedSuccessor(t)
		deleted = m.MayHaveDeletedSuccessor(t)
	})
	later := &taskFilter{TaskFilter: &fsmpb.TaskFilter{First: t.ID + 1}, uniqueKey: key}
	q := &taskSearch{lowestSearchedID: math.MaxUint64}
	for err == nil && !held && len(q.tasks) == 0 && q.lowestSearchedID > later.First {
		q = &taskSearch{filter: later, before: q.lowestSearchedID, size: 1}
		err = s.searchTasks(ctx, q)
		complete = complete && q.warning == ""
	}
	detail := "a later task has had its unique key"
	switch {
	case err != nil:
		return s.toStatus(err)
	case t.Extras.HasSuccessor && !held:
	case deleted && !held:
		detail = "a later task that was deleted may have had its unique key"
	// If an unfinished task holds the key, the state machine finds that task itself when it applies
	// the retry. If a complete search has found no later task, there is none.
	case held, len(q.tasks) == 0 && complete:
		return nil
	case len(q.tasks) == 0:
		detail = "the archive cannot tell whether " + detail
	// The later task is only a copy that an earlier retry of this task submitted, so its payload is
	// not newer.
	case q.tasks[0].GetSpec().GetLabels()[retryOfLabel] == strconv.FormatUint(t.ID, 10):
		return nil
	}
	return statusError(codes.FailedPrecondition, reason.Outdated,
		fmt.Sprintf("task %d is archived, and %s, so a retry may run an outdated payload: to accept that, retry it with at_once (--at-once)", t.ID, detail),
		map[string]string{"id": strconv.FormatUint(t.ID, 10)})
}

// retryOfLabel marks a stored task as the copy of an archived one, which is how releases before feature
// level 6 retried it. Its value is the id of the original task.
const retryOfLabel = "retry_of"
