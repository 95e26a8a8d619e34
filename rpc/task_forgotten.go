package rpc

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/rpc/reason"
)

// forgottenError returns a FORGOTTEN status for a task whose fate is known. record is the value for
// the reason.MetaRecord key.
func forgottenError(id uint64, record, format string, args ...any) error {
	meta := map[string]string{"id": strconv.FormatUint(id, 10), reason.MetaRecord: record}
	return statusError(codes.NotFound, reason.Forgotten, fmt.Sprintf(format, args...), meta)
}

// deletedError returns a status if a task is known to have been deleted, and otherwise nil. The
// masters remember only the latest deletions.
func (s *Server) deletedError(id uint64) error {
	if !s.node.Erased().Has(id, "") {
		return nil
	}
	return forgottenError(id, reason.RecordDeleted, "task %d was deleted", id)
}

// explainRemovedTask replaces the message of a FORGOTTEN status if the task is archived or was deleted. It
// returns any other status unchanged.
func (s *Server) explainRemovedTask(ctx context.Context, id uint64, rejection error) error {
	if errorReason(rejection) != reason.Forgotten {
		return rejection
	}
	if err := s.deletedError(id); err != nil {
		return err
	}
	r, err := s.readArchivedTask(ctx, id, true)
	if err != nil || !canSeeTask(ctx, r.Task) {
		return rejection
	}
	return forgottenError(id, reason.RecordArchived, "task %d has already finished: it is %s, and archived", id, strings.ToUpper(r.State.String()))
}

// isTaskMissing reports whether err is a status that says that a task has no record.
func isTaskMissing(err error) bool {
	return errorReason(err) == reason.Forgotten || errorReason(err) == reason.TaskNotFound
}

// mayStillBeArchived reports whether err is the status for a missing task that an unreachable
// master may have in its archive.
func mayStillBeArchived(err error) bool {
	return strings.HasSuffix(status.Convert(err).Message(), incompleteArchiveWarning)
}

// resultNotArchivedError returns the status for a wait on a task that was archived without its
// result.
func resultNotArchivedError(id uint64) error {
	return forgottenError(id, reason.RecordArchived, "task %d succeeded, but its queue archives no results", id)
}

// unknownTaskError returns a TASK_NOT_FOUND status. The message mentions a restore if that may be
// the cause.
func (s *Server) unknownTaskError(ctx context.Context, id uint64) error {
	var skipped bool
	_, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) { skipped = m.SkippedByRestore(id) })
	if err != nil || !skipped {
		return taskNotFoundError(id, false)
	}
	return statusError(codes.NotFound, reason.TaskNotFound, "no such task: the cluster was restored from a backup that does not have it",
		map[string]string{"id": strconv.FormatUint(id, 10)})
}
