package handlerinfo

import (
	"context"
	"sync"
)

// AttemptKey is the context key of a handler's [Attempt].
type AttemptKey struct{}

// Attempt is an execution of a task by a worker of this process.
type Attempt interface {
	// TaskID identifies the attempt's task. cluster is empty if there is no cluster map.
	TaskID() (cluster string, id uint64)
	// HasDefaultTimeout reports whether neither the task nor its queue has set a timeout.
	HasDefaultTimeout() bool
	// BeginTaskWait records that the handler waits for other tasks, until end is called once.
	BeginTaskWait() (end func())
}

// BeginTaskWait tells the worker, if ctx belongs to a handler, that the handler is waiting for other
// tasks in its slot. The caller must call end once, when the wait is over.
func BeginTaskWait(ctx context.Context) (end func()) {
	a, ok := ctx.Value(AttemptKey{}).(Attempt)
	if !ok {
		return func() {}
	}
	return a.BeginTaskWait()
}

// OwnTask identifies the task whose handler owns ctx. The id is 0 outside a handler.
func OwnTask(ctx context.Context) (cluster string, id uint64) {
	if a, ok := ctx.Value(AttemptKey{}).(Attempt); ok {
		return a.TaskID()
	}
	return "", 0
}

// HasDefaultTimeout reports whether ctx belongs to the handler of a task for which nobody has set a
// timeout.
func HasDefaultTimeout(ctx context.Context) bool {
	a, ok := ctx.Value(AttemptKey{}).(Attempt)
	return ok && a.HasDefaultTimeout()
}

type noSchedulesKey struct{}

// WithoutSchedules returns a context for a worker that is not an application's code, such as
// taskraft worker run. A schedule does not stop because such a worker lacks its declaration.
func WithoutSchedules(ctx context.Context) context.Context {
	return context.WithValue(ctx, noSchedulesKey{}, true)
}

// DeclaresSchedules reports whether ctx does not derive from [WithoutSchedules].
func DeclaresSchedules(ctx context.Context) bool { return ctx.Value(noSchedulesKey{}) == nil }

// queuesByKind maps a task kind to a function that returns the default queue of the kind's
// task.Definition.
var queuesByKind sync.Map

// RegisterQueue records a function that returns the default queue of a task kind. Package task
// calls it when it creates the handler for a task.Definition.
func RegisterQueue(kind string, queue func() string) { queuesByKind.Store(kind, queue) }

// RegisteredQueue returns the default queue that was registered for a task kind with RegisterQueue,
// or "" if there is none.
func RegisteredQueue(kind string) string {
	queue, ok := queuesByKind.Load(kind)
	if !ok {
		return ""
	}
	return queue.(func() string)()
}

// limitsByKind maps a task kind to the worker.Limit of the kind's task.Definition.
var limitsByKind sync.Map

// RegisterLimit records the worker.Limit of a task kind. Package task calls it when it creates the
// handler for a task.Definition. A registry is needed, because a handler may be wrapped in others.
func RegisterLimit(kind string, limit any) { limitsByKind.Store(kind, limit) }

// RegisteredLimit returns the last argument of RegisterLimit for a task kind, or nil.
func RegisteredLimit(kind string) any {
	limit, _ := limitsByKind.Load(kind)
	return limit
}

type plainStepsKey struct{}

// WithPlainSteps returns a context that does or does not allow steps outside a workflow. Middleware
// and commands may use them.
func WithPlainSteps(ctx context.Context, allowed bool) context.Context {
	return context.WithValue(ctx, plainStepsKey{}, allowed)
}

// AllowsPlainSteps reports whether WithPlainSteps has allowed steps in ctx.
func AllowsPlainSteps(ctx context.Context) bool {
	allowed, _ := ctx.Value(plainStepsKey{}).(bool)
	return allowed
}
