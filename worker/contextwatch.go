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
	uses   atomic.Int32
	shared atomic.Bool
}

// noteUse is called directly by a method of ctx.
func (w *contextWatch) noteUse(ctx context.Context) {
	if w.shared.Load() || w.uses.Load() >= maxWatchedUses {
		return
	}
	w.uses.Add(1)
	if calledThroughPackage() {
		return
	}
	w.shared.Store(true)
	if h := usedHistory(ctx); h != nil {
		h.noteLeftBehind()
	}
}

// calledThroughPackage reports whether a function of this package has led to the call of the context's method.
func calledThroughPackage() bool {
	const ownFrames = 4 // runtime.Callers, this function, noteUse and the method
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

// watchOf returns the watch of the handler that has this context.
func watchOf(ctx context.Context) *contextWatch {
	if k := keptOf(ctx); k != nil {
		return &k.watch
	}
	return &attemptOf(ctx).ctx.watch
}

// watched makes a context that the worker has derived for a handler report its uses, as a taskContext does.
func watched(ctx context.Context) context.Context {
	if attemptOf(ctx) == nil {
		return ctx
	}
	return &watchedContext{Context: ctx, watch: watchOf(ctx)}
}

type watchedContext struct {
	context.Context
	watch *contextWatch
}

func (c *watchedContext) Done() <-chan struct{} {
	c.watch.noteUse(c)
	return c.Context.Done()
}

func (c *watchedContext) Value(key any) any {
	switch key.(type) {
	case attemptKey, keptKey, operationKey, sagaKey, timeoutKey: // frequent, and never the handler's own
	default:
		c.watch.noteUse(c)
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
