package worker

import (
	"errors"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxReleaseDetailBytes limits the text that explains why a task is released.
const maxReleaseDetailBytes = 1 << 10

type cannotRunError struct {
	error
	// repaired reports whether the worker can run the task again. If it is nil, the worker receives
	// similar tasks again only after it reconnects.
	repaired func() bool
}

func (e cannotRunError) Unwrap() error { return e.error }

// CannotRun wraps err so that the task is released because this worker lacks something that the
// task needs, such as a model, a device or an executable. The task goes to another worker without
// using an attempt. This worker receives no more tasks of that kind, or with that command, until it
// reconnects. The task is released even if err is nil.
func CannotRun(err error) error { return CannotRunUntil(err, nil) }

// CannotRunUntil is like [CannotRun], for a cause that can be repaired while the worker runs. The
// worker calls repaired once a second, and receives such tasks again after it has returned true.
func CannotRunUntil(err error, repaired func() bool) error {
	return cannotRunError{ensureError(err, "CannotRun"), repaired}
}

// IsCannotRun reports whether err wraps an error from [CannotRun] or [CannotRunUntil].
func IsCannotRun(err error) bool {
	_, ok := errors.AsType[cannotRunError](err)
	return ok
}

type elsewhereError struct{ error }

func (e elsewhereError) Unwrap() error { return e.error }

// Elsewhere wraps an error that may be caused by this worker's machine, such as a missing mount.
// Retries of the task then avoid this worker as long as another worker could run them. If the error
// is also [Permanent], the task moves to another worker without using an attempt, and becomes DEAD
// only when no such worker remains. The attempt fails even if err is nil.
func Elsewhere(err error) error {
	return elsewhereError{ensureError(err, "Elsewhere")}
}

type unwellError struct{ error }

func (e unwellError) Unwrap() error { return e.error }

// Unwell wraps err so that the task is released because this worker is temporarily unhealthy: it is
// short of memory, processes, file descriptors or disk space. The worker pauses before it takes
// more tasks. No attempt is used, unless this happens to the same task several times in a row.
// The task is released even if err is nil.
func Unwell(err error) error {
	return unwellError{ensureError(err, "Unwell")}
}

// IsUnwell reports whether err wraps an error from [Unwell].
func IsUnwell(err error) bool {
	_, ok := errors.AsType[unwellError](err)
	return ok
}

type outageError struct{ error }

func (e outageError) Unwrap() error { return e.error }

// Outage wraps an error that is caused by a service which all tasks need, such as a database that
// is down. As with [Unwell], the task is released and this worker pauses, but no attempt is used
// however long the outage lasts. The task is released even if err is nil.
//
// Use Outage by itself only if the task cannot be the cause of the error. If the task may be the
// cause, make err wrap a [Snooze] error too. The task then waits for the snooze delay, and the
// worker tries other tasks after its pause:
//
//	return worker.Result{}, worker.Outage(errors.Join(err, worker.Snooze(time.Minute)))
func Outage(err error) error {
	return outageError{ensureError(err, "Outage")}
}

// releaseReason returns the reason with which err releases a task, or HANDBACK_REASON_UNSPECIFIED
// if err has none.
func releaseReason(err error) taskraftv1.HandbackReason {
	switch {
	case IsCannotRun(err):
		return taskraftv1.HandbackReason_CANNOT_RUN
	case IsUnwell(err):
		return taskraftv1.HandbackReason_UNWELL
	}
	return taskraftv1.HandbackReason_HANDBACK_REASON_UNSPECIFIED
}
