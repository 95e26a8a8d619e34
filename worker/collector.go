package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/taskraft/taskraft/internal/calls/tracing"
)

const (
	defaultCollectSize = 100
	defaultCollectWait = 10 * time.Millisecond
)

// CollectOptions configures a collector. See [Collect].
type CollectOptions struct {
	// Size is the most items in one call. Zero means 100.
	Size int
	// Wait is how long the first item of a call waits for more items. Zero means 10 ms.
	Wait time.Duration
	// Calls is the most calls that run at the same time. Zero means 1.
	Calls int
}

// ItemResult is the result of one item in a call of a collector's function. If Err is not nil, the
// item's handler gets that error, which can be [Permanent]. If R is the type error, a Value that is
// not nil counts as Err.
type ItemResult[R any] struct {
	Value R
	Err   error
}

// Collect returns a collector, which passes the items of many tasks to one call of fn, such as a
// bulk insert. A handler calls the collector with its context and its item, and gets the result of
// that item. Each waiting task occupies a slot, so the worker needs Size × (Calls + 1) slots, and
// logs a warning if it has fewer.
//
// fn returns one result for each item, in order, or nil if all items have succeeded. An error or a
// panic of fn fails every item, but not permanently if there are several. A task on its last retry
// gets such an error only from a call of its own, so that it does not die of another task's item.
// For the same reason, it is snoozed shortly before it would time out in a shared call.
//
// An item is dropped if its context is done before its call starts, and its task is snoozed if the
// item has waited for half of the time until the context's deadline. Once a call has started, its
// handlers wait for fn to return, even if their contexts are done. After a timeout, the task's retry
// waits too, for an hour or the queue's stop grace, and an item that succeeds meanwhile still
// completes its task. The context of fn belongs to no task. It is cancelled when the contexts of
// all items are done, and the call then no longer counts towards Calls.
//
// Collect panics if fn is nil or an option is negative.
func Collect[I, R any](fn func(ctx context.Context, items []I) ([]ItemResult[R], error), opts CollectOptions) func(ctx context.Context, item I) (R, error) {
	switch {
	case fn == nil:
		panic("collector: function: got nil, want a function")
	case opts.Size < 0:
		panic(fmt.Sprintf("collector: size: got %d, want a whole number, 1 or more", opts.Size))
	case opts.Wait < 0:
		panic(fmt.Sprintf("collector: wait: got %s, want a duration, 0 or more", opts.Wait))
	case opts.Calls < 0:
		panic(fmt.Sprintf("collector: calls: got %d, want a whole number, 1 or more", opts.Calls))
	}
	opts.Size = cmp.Or(opts.Size, defaultCollectSize)
	opts.Wait = cmp.Or(opts.Wait, defaultCollectWait)
	opts.Calls = cmp.Or(opts.Calls, 1)
	f := &collectorFunc[I, R]{fn: fn, neededSlots: opts.Size * (opts.Calls + 1)}
	return newCollectorQueue(opts, f.run).collect
}

// collectorFunc calls the application's function for a collectorQueue.
type collectorFunc[I, R any] struct {
	fn          func(context.Context, []I) ([]ItemResult[R], error)
	neededSlots int
	warned      atomic.Bool // the warning about too few slots has been logged
}

// run calls the function, and stores a result in every item, also after a panic or runtime.Goexit.
func (f *collectorFunc[I, R]) run(ctx context.Context, items []*collectedItem[I, R]) {
	var span trace.Span
	if recorder, inWorker := ctx.Value(stepRecorderKey{}).(*stepRecorder); inWorker {
		f.warnAboutSlots(recorder.w)
		if tracer := recorder.w.tracer; tracer != nil {
			ctx, span = startCollectSpan(ctx, tracer, items)
			defer span.End()
		}
	}

	var results []ItemResult[R]
	err := errors.New("the collector's function has called runtime.Goexit")
	defer func() {
		if p := recover(); p != nil {
			err = panicError(p)
		}
		if err != nil && span != nil && !isSnooze(err) {
			span.SetStatus(codes.Error, truncateUTF8(err.Error(), maxErrorBytes))
		}
		storeItemResults(items, results, err)
	}()

	values := make([]I, len(items))
	for i, item := range items {
		values[i] = item.value
	}
	results, err = f.fn(ctx, values)
	switch {
	case err != nil || results == nil || len(results) == len(items):
	case len(results) == 0: // the function has had its effect, which a retry would repeat
		noResults := Permanent(errors.New("the collector's function returned an empty slice, want a result for each item, or nil"))
		results = slices.Repeat([]ItemResult[R]{{Err: noResults}}, len(items))
	default:
		err = fmt.Errorf("the collector's function returned %d results for %d items", len(results), len(items))
	}
}

// warnAboutSlots logs one warning in the collector's life if w cannot fill its calls.
func (f *collectorFunc[I, R]) warnAboutSlots(w *worker) {
	isReplay := w.cfg.Slots == 0
	if isReplay || w.cfg.Slots >= f.neededSlots {
		return
	}
	if alreadyWarned := f.warned.Swap(true); alreadyWarned {
		return
	}
	name := runtime.FuncForPC(reflect.ValueOf(f.fn).Pointer()).Name()
	w.log.Warn("a collector needs more slots to fill its calls: add slots, or lower its size",
		"worker", w.cfg.ID, "collector", name, "needed", f.neededSlots, "slots", w.cfg.Slots)
}

// startCollectSpan starts the span of a call. A call serves many traces, so its span is the root of
// a new trace, with a link to the attempt of each traced task.
func startCollectSpan[I, R any](ctx context.Context, tracer trace.Tracer, items []*collectedItem[I, R]) (context.Context, trace.Span) {
	var links []trace.Link
	for _, item := range items {
		if item.attempt != nil && item.attempt.traced {
			links = append(links, trace.LinkFromContext(item.attempt.ctx.base))
		}
	}
	return tracer.Start(ctx, tracing.CollectSpan, trace.WithNewRoot(), trace.WithSpanKind(trace.SpanKindConsumer),
		trace.WithLinks(links...), trace.WithAttributes(tracing.TasksKey.Int(len(items))))
}

func isSnooze(err error) bool {
	_, ok := errors.AsType[snoozeError](err)
	return ok
}

// storeItemResults gives each item its result, or the error of the whole call.
func storeItemResults[I, R any](items []*collectedItem[I, R], results []ItemResult[R], err error) {
	if len(items) > 1 && IsPermanent(err) {
		err = sharedCallError{err}
	}
	for i, item := range items {
		switch {
		case err != nil:
			item.result.Err = err
		case results != nil:
			item.result = results[i]
			if failure, isError := any(&item.result.Value).(*error); isError && item.result.Err == nil {
				item.result.Err = *failure
			}
		}
	}
}

// sharedCallError is the permanent error of a call with several items, made retryable, because any
// one item may be the cause. errors.Is and errors.As see everything in the cause except the mark of
// Permanent, which an Unwrap method would expose.
type sharedCallError struct{ cause error }

func (e sharedCallError) Error() string {
	return "a call with several items failed: " + e.cause.Error()
}

func (e sharedCallError) Is(target error) bool { return errors.Is(e.cause, target) }

func (e sharedCallError) As(target any) bool {
	_, wantsPermanent := target.(*permanentError)
	return !wantsPermanent && errors.As(e.cause, target)
}
