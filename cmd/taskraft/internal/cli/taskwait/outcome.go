package taskwait

import (
	"context"
	"errors"
	"fmt"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// IncompleteOutputError returns the error for a command that has printed incomplete output for this
// many tasks, or nil if tasks is 0.
func IncompleteOutputError(tasks int) error {
	if tasks == 0 {
		return nil
	}
	return exit.With(exit.Error, "submit tasks with --complete-output", "%w for %s", client.ErrOutputIncomplete, phrase.Plural(tasks, "task"))
}

// WaitError converts the error of a wait that was interrupted or timed out into an error that
// suggests how to resume waiting. It returns other errors unchanged.
func WaitError(ctx context.Context, err error, id uint64) error {
	try := fmt.Sprintf("taskraft task wait %d", id)
	switch {
	case ctx.Err() == nil:
		return err
	case errors.Is(context.Cause(ctx), app.ErrInterrupted):
		return &exit.Failure{Code: exit.Interrupted, Err: fmt.Errorf("stopped waiting: task %d continues", id), Try: try}
	case errors.Is(ctx.Err(), context.DeadlineExceeded) && !errors.Is(err, client.ErrNoLeader):
		return &exit.Failure{Code: exit.Deadline, Err: fmt.Errorf("timed out waiting for task %d", id), Try: try}
	}
	return err
}

// StateError returns nil for a SUCCEEDED task. Otherwise it returns an error with the exit code for
// the task's state.
func StateError(t *taskraftv1.Task) error {
	detail := t.GetError()
	if detail == "" {
		detail = t.GetReason()
	}
	if detail != "" {
		detail = ": " + show.Clean(detail)
	}
	switch t.GetState() {
	case taskraftv1.TaskState_SUCCEEDED:
		return nil
	case taskraftv1.TaskState_DEAD:
		return exit.With(exit.Dead, fmt.Sprintf("taskraft task get %d\ntaskraft task retry %d", t.GetId(), t.GetId()), "task %d is DEAD%s", t.GetId(), detail)
	case taskraftv1.TaskState_CANCELLED:
		return exit.With(exit.Cancelled, fmt.Sprintf("taskraft task retry %d", t.GetId()), "task %d is CANCELLED%s", t.GetId(), detail)
	}
	return exit.With(exit.Error, "", "task %d is %s", t.GetId(), t.GetState())
}
