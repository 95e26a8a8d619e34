package client

import (
	"errors"
	"strconv"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

var (
	// ErrDead reports that the task is DEAD: it has failed permanently.
	ErrDead = errors.New("the task is DEAD")
	// ErrCancelled reports that the task is CANCELLED.
	ErrCancelled = errors.New("the task is CANCELLED")
)

// EndedError reports that a task finished without success. It matches [ErrDead] or [ErrCancelled]
// with errors.Is.
type EndedError struct {
	Task *taskraftv1.Task // the task's record
}

func (e *EndedError) Error() string {
	text := "task " + strconv.FormatUint(e.Task.GetId(), 10) + " is " + e.Task.GetState().String()
	if cause := e.Task.GetError(); cause != "" {
		return text + ": " + cause
	}
	if cause := e.Task.GetReason(); cause != "" {
		return text + ": " + cause
	}
	return text
}

// Is reports whether target is the error for the task's state.
func (e *EndedError) Is(target error) bool {
	switch e.Task.GetState() {
	case taskraftv1.TaskState_DEAD:
		return target == ErrDead
	case taskraftv1.TaskState_CANCELLED:
		return target == ErrCancelled
	}
	return false
}

// Success returns nil for a task that SUCCEEDED and an *EndedError for any other.
func Success(t *taskraftv1.Task) error {
	if t.GetState() == taskraftv1.TaskState_SUCCEEDED {
		return nil
	}
	return &EndedError{Task: t}
}
