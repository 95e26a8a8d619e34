package worker

import (
	"errors"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const maxReleaseDetailBytes = 1 << 10 // bytes kept of the reason for which a task is handed back

type cannotRunError struct {
	error
	repaired func() bool // nil: only a new connection ends the refusal
}

func (e cannotRunError) Unwrap() error { return e.error }

// CannotRun marks an error that releases the task because this worker lacks something that the task
// needs, such as a model, a device or an executable. The task goes to another worker without using
// an attempt. This worker receives no more tasks of that kind, or with that command, until it
// reconnects.
func CannotRun(err error) error { return CannotRunUntil(err, nil) }

// CannotRunUntil is [CannotRun] for a cause that can be repaired while the worker runs. The worker calls
// repaired once a second, and receives such tasks again when it has returned true.
func CannotRunUntil(err error, repaired func() bool) error {
	if err == nil {
		return nil
	}
	return cannotRunError{err, repaired}
}

// IsCannotRun reports whether err is marked with CannotRun.
func IsCannotRun(err error) bool {
	_, ok := errors.AsType[cannotRunError](err)
	return ok
}

type elsewhereError struct{ error }

func (e elsewhereError) Unwrap() error { return e.error }

// Elsewhere marks an error whose cause may be this worker's machine, such as a missing mount. The task's retries then
// avoid this worker while another one could run them. If the error is also [Permanent], the task is handed on without
// using an attempt, and is DEAD only when no such worker is left. Below feature level 5 the mark has no effect.
func Elsewhere(err error) error {
	if err == nil {
		return nil
	}
	return elsewhereError{err}
}

type unwellError struct{ error }

func (e unwellError) Unwrap() error { return e.error }

// Unwell marks an error that releases the task because this worker is temporarily unhealthy: it is
// short of memory, processes, file descriptors or disk space. No attempt is used, unless this
// happens to the same task several times in a row.
func Unwell(err error) error {
	if err == nil {
		return nil
	}
	return unwellError{err}
}

// IsUnwell reports whether err is marked with Unwell.
func IsUnwell(err error) bool {
	_, ok := errors.AsType[unwellError](err)
	return ok
}

type outageError struct{ error }

func (e outageError) Unwrap() error { return e.error }

// Outage marks an error that is caused by a service which all tasks need, such as a database that is
// down. As with [Unwell], the task is released and this worker pauses, but no attempt is used however
// long the outage lasts. Use it only if the task cannot be the cause. If it may be, also wrap a
// [Snooze] error: the task then waits that long, and the worker tries other tasks after its pause.
func Outage(err error) error {
	if err == nil {
		return nil
	}
	return outageError{err}
}

// releaseReason returns the reason for which err hands a task back, if it does.
func releaseReason(err error) taskraftv1.HandbackReason {
	switch {
	case IsCannotRun(err):
		return taskraftv1.HandbackReason_CANNOT_RUN
	case IsUnwell(err):
		return taskraftv1.HandbackReason_UNWELL
	}
	return taskraftv1.HandbackReason_HANDBACK_REASON_UNSPECIFIED
}

// maxCannotRunTasks bounds the tasks that a table remembers as handed back.
const maxCannotRunTasks = 1000

// recordCannotRun notes that a task is handed back because this worker cannot run it. It
// returns false when the masters ignore that: the same task would come back at once, again
// and again.
func (t *attemptTable) recordCannotRun(task uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.reasonsIgnored {
		return false
	}
	if t.cannotRun == nil || len(t.cannotRun) == maxCannotRunTasks {
		t.cannotRun = make(map[uint64]struct{})
	}
	t.cannotRun[task] = struct{}{}
	return true
}

// detectIgnoredReasons looks at a task that is assigned. Masters of earlier versions know no
// reasons: they assign a task again that was refused. Called with mu held.
func (t *attemptTable) detectIgnoredReasons(task uint64) {
	if _, ok := t.cannotRun[task]; ok {
		t.reasonsIgnored, t.cannotRun = true, nil
	}
}
