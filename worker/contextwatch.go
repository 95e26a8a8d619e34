package worker

import (
	"context"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
)

// A handler's context ends when the handler returns ErrParked. That cancels the I/O of goroutines that it has not waited
// for, and they never ask for their next step. Their use of the context is the only trace that they leave.

// maxWatchedUses is how many uses of a context are examined after the handler's start and after each operation. Each
// costs a walk of the stack.
const maxWatchedUses = 32

var packagePrefix = reflect.TypeFor[Task]().PkgPath() + "."

// contextWatch notices that a goroutine of a handler, other than the first, uses its context outside steps and waits.
type contextWatch struct {
	uses                 atomic.Int32
	usedByOtherGoroutine atomic.Bool
}

// observeUse is called directly by a method of ctx.
func (w *contextWatch) observeUse(ctx context.Context) {
	if w.usedByOtherGoroutine.Load() || w.uses.Load() >= maxWatchedUses {
		return
	}
	w.uses.Add(1)
	if isPackageOnStack() {
		return
	}
	w.usedByOtherGoroutine.Store(true)
	if h := existingHistory(ctx); h != nil {
		h.recordBackgroundWork()
	}
}

// isPackageOnStack reports whether a function of this package has led to the call of the context's method.
func isPackageOnStack() bool {
	const ownFrames = 4 // runtime.Callers, this function, observeUse and the method
	var callers [64]uintptr
	for skip := ownFrames; ; skip += len(callers) {
		n := runtime.Callers(skip, callers[:])
		for _, pc := range slices.Backward(callers[:n]) {
			if strings.HasPrefix(runtime.FuncForPC(pc-1).Name(), packagePrefix) {
				return true
			}
		}
		if n < len(callers) {
			return false
		}
	}
}

// contextWatchFrom returns the watch of the handler that has this context.
func contextWatchFrom(ctx context.Context) *contextWatch {
	if k := keptHandlerFrom(ctx); k != nil {
		return &k.watch
	}
	return &attemptFrom(ctx).ctx.watch
}

// withContextWatch makes a context that the worker has derived for a handler report its uses, as a taskContext does.
func withContextWatch(ctx context.Context) context.Context {
	if attemptFrom(ctx) == nil {
		return ctx
	}
	return &watchedContext{Context: ctx, watch: contextWatchFrom(ctx)}
}

type watchedContext struct {
	context.Context
	watch *contextWatch
}

func (c *watchedContext) Done() <-chan struct{} {
	c.watch.observeUse(c)
	return c.Context.Done()
}

func (c *watchedContext) Value(key any) any {
	switch key.(type) {
	case attemptKey, keptKey, operationKey, sagaKey, timeoutKey: // frequent, and never the handler's own
	default:
		c.watch.observeUse(c)
	}
	return c.Context.Value(key)
}

// operationContext is the context inside an operation. Its methods put this package on the stack, so the goroutines of a
// step do not count for a contextWatch.
type operationContext struct {
	context.Context
	op *operation
}

func (c *operationContext) Done() <-chan struct{} { return c.Context.Done() }

func (c *operationContext) Value(key any) any {
	if key == (operationKey{}) {
		return c.op
	}
	return c.Context.Value(key)
}
