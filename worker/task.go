package worker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Handler executes one task. It should return soon after ctx is done, and context.Cause(ctx) then
// gives the reason. It must not retain t after it returns.
//
// A success after a timeout counts if the handler could not know of the timeout: neither it nor its
// callees have called ctx.Done or ctx.Deadline, or have got an error from ctx.Err. A handler that
// stops because of t.Deadline must return an error.
type Handler func(ctx context.Context, t *Task) (Result, error)

// Task is the task that a handler executes.
type Task struct {
	ID          uint64
	Fence       uint64 // the fencing token: unique to this execution, and higher than all earlier ones
	Attempt     int    // the attempt number, from 1; suspensions and releases also raise it
	Worker      string // this worker's id
	Queue, Kind string
	RequestID   string // the request id that names the task, or ""
	Payload     []byte
	ContentType string
	// Deadline is when the attempt times out, or zero if there is no limit. If an upload has to
	// wait for free blob storage, the context's deadline is extended, but this field is not.
	Deadline   time.Time
	SubmitTime time.Time
	Schedule   string    // the schedule that submitted the task, if any
	FireTime   time.Time // when the schedule was due to submit the task; zero if it was triggered manually
	Broadcast  uint64    // the task id of the broadcast that this task belongs to, or 0
	// Cluster is the name of the task's cluster in Config.Clusters, or empty without a cluster map.
	// ID and Fence are unique only within a cluster.
	Cluster string
	// GPUs lists the worker's GPUs that this execution may use, numbered from 0, if the task needs the
	// resource "gpu".
	GPUs []int
	// Labels are the task's labels. Do not change the map.
	Labels map[string]string
	// Failures is how many attempts have failed since the last recorded step or new wait.
	// MaxAttempts is how many may fail before the task is DEAD. Masters of earlier versions leave
	// these fields and Labels empty. See [IsLastAttempt].
	Failures, MaxAttempts int
}

// IsLastAttempt reports whether the task would be DEAD if its handler failed now.
func IsLastAttempt(ctx context.Context) bool {
	a := attemptFrom(ctx)
	return a != nil && a.isLast()
}

func (a *attempt) isLast() bool {
	if a.task.MaxAttempts == 0 {
		return false
	}
	if a.failureCountReset.Load() {
		return a.task.MaxAttempts == 1
	}
	return a.task.Failures+1 >= a.task.MaxAttempts
}

// Result is a handler's return value. Data can have up to 16 MiB (see [HasLargeValues]). The result
// is stored for failed attempts too.
type Result struct {
	Data        []byte
	ContentType string

	// FollowUp lists chained tasks, which are submitted in the same log entry that accepts the
	// success. They are not submitted after a failure. The limit is 100 tasks and 128 KiB, and they
	// cannot have a request_id, dependencies or callbacks of their own.
	FollowUp []*taskraftv1.TaskSpec
}

// The reasons for which a handler's context is cancelled, as context.Cause returns them.
var (
	ErrTimedOut  = errors.New("the attempt timed out")
	ErrCancelled = errors.New("the task was cancelled")
	ErrLost      = errors.New("the task was taken from this worker")
	ErrDraining  = errors.New("the worker is stopping")

	// ErrSelfFenced wraps ErrLost, and is raised by the worker itself in a queue with self-fencing.
	// It means that no master has responded for so long that the task could soon start elsewhere.
	ErrSelfFenced = fmt.Errorf("%w: no master has responded for too long", ErrLost)
)

type permanentError struct{ error }

func (e permanentError) Unwrap() error { return e.error }

// Permanent marks an error as non-retryable, so the task goes straight to the dead-letter queue
// (DEAD). The task fails even if err is nil.
func Permanent(err error) error { return permanentError{ensureError(err, "Permanent")} }

// ensureError returns err, or an error that names the wrapper if err is nil. A handler that calls a
// wrapper such as Permanent has not succeeded, even if it has no error at hand, as after an HTTP
// response with an error status.
func ensureError(err error, wrapper string) error {
	if err == nil {
		return fmt.Errorf("the handler called worker.%s with a nil error", wrapper)
	}
	return err
}

// IsPermanent reports whether err, returned from a handler, makes the task DEAD.
func IsPermanent(err error) bool {
	_, ok := errors.AsType[permanentError](err)
	return ok
}
