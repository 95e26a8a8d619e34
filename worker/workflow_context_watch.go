package worker

import (
	"context"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
)

// A handler's context is cancelled when the handler returns ErrParked. That aborts the I/O of any
// goroutines that the handler has not waited for, so they never reach their next step. The worker
// can detect such goroutines only by their use of the context.

// maxWatchedUses limits how many uses of a context are inspected after the handler starts, and
// again after each operation. Each inspection walks the stack.
const maxWatchedUses = 32

var packagePrefix = reflect.TypeFor[Task]().PkgPath() + "."

// contextWatch detects that a goroutine which the handler has started uses the handler's context
// outside steps and waits.
type contextWatch struct {
	uses                 atomic.Int32
	usedByOtherGoroutine atomic.Bool
}

// observeUse records a use of ctx. It must be called directly from a method of ctx, because
// isPackageOnStack skips a fixed number of frames.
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

// isPackageOnStack reports whether a function of this package is among the callers of the context's
// method. That is true in the handler's root goroutine, and inside steps and waits.
func isPackageOnStack() bool {
	const ownFrames = 4 // runtime.Callers, this function, observeUse and the context's method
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

// contextWatchFrom returns the contextWatch of the handler that owns ctx.
func contextWatchFrom(ctx context.Context) *contextWatch {
	if k := keptHandlerFrom(ctx); k != nil {
		return &k.ctxWatch
	}
	return &attemptFrom(ctx).ctx.watch
}

// withContextWatch wraps a context that the worker has derived for a handler, so that it reports
// its uses to the contextWatch as a taskContext does.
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
	case attemptKey, keptKey, operationKey, sagaKey, timeoutKey: // frequent lookups, which only this package makes
	default:
		c.watch.observeUse(c)
	}
	return c.Context.Value(key)
}

// operationContext is the context inside an operation. Its methods put this package on the stack,
// so a contextWatch ignores the goroutines that a step starts.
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
