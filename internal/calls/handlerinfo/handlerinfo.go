// Package handlerinfo connects the public packages client, task and worker without adding to their APIs. It tells a client
// which task's handler is calling it, and a worker which queues its typed handlers expect.
package handlerinfo

import (
	"context"
	"sync"
)

// AttemptKey is the context key of a handler's [Attempt].
type AttemptKey struct{}

// Attempt is an execution of a task by a worker of this process.
type Attempt interface {
	// IsOfTask reports whether it executes this task. The cluster's name is empty without a cluster map.
	IsOfTask(cluster string, id uint64) bool
}

// IsOwnTask reports whether ctx belongs to the handler of this task.
func IsOwnTask(ctx context.Context, cluster string, id uint64) bool {
	a, ok := ctx.Value(AttemptKey{}).(Attempt)
	return ok && a.IsOfTask(cluster, id)
}

// queuesByKind maps a task kind to the function that returns the queue of its definition.
var queuesByKind sync.Map

// RegisterQueue records how to find the queue to which the definition of a kind submits.
func RegisterQueue(kind string, queue func() string) { queuesByKind.Store(kind, queue) }

// RegisteredQueue returns the queue to which the definition of a kind submits, or "" if that is not known.
func RegisteredQueue(kind string) string {
	queue, ok := queuesByKind.Load(kind)
	if !ok {
		return ""
	}
	return queue.(func() string)()
}
