package handlerinfo

import (
	"context"
	"sync"
)

// AttemptKey is the context key of a handler's [Attempt].
type AttemptKey struct{}

// Attempt is an execution of a task by a worker of this process.
type Attempt interface {
	// IsOfTask reports whether the attempt executes the given task. cluster is empty if there is no
	// cluster map.
	IsOfTask(cluster string, id uint64) bool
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

// IsOwnTask reports whether ctx belongs to the handler of this task.
func IsOwnTask(ctx context.Context, cluster string, id uint64) bool {
	a, ok := ctx.Value(AttemptKey{}).(Attempt)
	return ok && a.IsOfTask(cluster, id)
}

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
