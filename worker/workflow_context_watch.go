package worker

import (
	"context"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// This file detects goroutines that a workflow handler has started and not waited for. When the
// handler returns ErrParked, its context is cancelled. That aborts the I/O of such goroutines, so
// they never reach their next step. The worker therefore needs to know of them, and their only
// visible trace is that they use the handler's context.

// maxWatchedUses limits the cost of detecting a handler's background goroutines. Each use of the
// handler's context is checked with a walk of the stack, but only this many times. The count starts
// again after each step or wait.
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

// isPackageOnStack reports whether the code that is using a handler's context was called, directly
// or indirectly, from this package. That is true in the goroutine in which the worker called the
// handler, and inside steps and waits.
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

// markObserved records that the handler could know of a stop, as the methods of a taskContext do.
func (c *watchedContext) markObserved() { attemptFrom(c.Context).ctx.isObserved.Store(true) }

func (c *watchedContext) Deadline() (time.Time, bool) {
	c.markObserved()
	return c.Context.Deadline()
}

func (c *watchedContext) Err() error {
	err := c.Context.Err()
	if err != nil {
		c.markObserved()
	}
	return err
}

func (c *watchedContext) Done() <-chan struct{} {
	c.markObserved()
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

// operationContext is the context inside a step or a wait. Its methods put a function of this
// package on the stack. Goroutines that a step starts are therefore not mistaken for background
// goroutines of the handler, which contextWatch detects by their stacks.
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
