package fanout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/internal/clock/sleep"
)

const (
	// SerialCalls is how many calls are made one after another, before any calls overlap. A short
	// command line therefore takes effect in its exact order, and nothing happens after an error
	// that stops the command.
	SerialCalls = 2 * reportsPerSlot
	// reportsPerSlot is how many results must be reported for each call that is in flight.
	reportsPerSlot = 4
	maxInFlight    = 256
	// interruptGrace is how long an interrupted command waits for the responses to its changes.
	interruptGrace = 2 * time.Second
)

// Calls describes the call that a command makes for each of its arguments.
type Calls[A comparable, R any] struct {
	// Call runs concurrently with other calls, so it must not print. It sets its own timeout.
	Call func(context.Context, A) (R, error)
	// Report receives the result of each call, in the order of the arguments, on the goroutine that
	// has called Run. If it returns an error, no further call starts. Unless ReadOnly is set, it
	// still receives the results of the calls that have started, because they take effect.
	Report func(A, R, error) error
	// Conflict reports whether the order of two calls matters. The later call then starts when the
	// earlier call has returned. Equal arguments always conflict. Conflict may be nil.
	Conflict func(earlier, later A) bool
	// ReadOnly means that the calls change nothing, so an error or an interrupt abandons them, and
	// Report receives the results of the first arguments without a gap.
	ReadOnly bool
}

// WithTimeout returns a function for Calls.Call that limits each call to --call-timeout.
func WithTimeout[A, R any](a *app.App, call func(context.Context, A) (R, error)) func(context.Context, A) (R, error) {
	return func(ctx context.Context, arg A) (R, error) {
		ctx, cancel := a.CallContext(ctx)
		defer cancel()
		return call(ctx, arg)
	}
}

// WithoutResult returns the Calls for a change that returns only an error, with --call-timeout.
func WithoutResult[A comparable](a *app.App, call func(context.Context, A) error, report func(A, error) error) Calls[A, struct{}] {
	return Calls[A, struct{}]{
		Call:   WithTimeout(a, func(ctx context.Context, arg A) (struct{}, error) { return struct{}{}, call(ctx, arg) }),
		Report: func(arg A, _ struct{}, err error) error { return report(arg, err) },
	}
}

// pendingCall is a call whose result has not been reported yet.
type pendingCall[A, R any] struct {
	arg     A
	done    chan struct{} // closed when the following fields are final
	started bool
	result  R
	err     error
}

// run is the state of one Calls.Run.
type run[A comparable, R any] struct {
	Calls[A, R]
	startCtx  context.Context // done when no further call may start
	callCtx   context.Context // done when the calls in flight are abandoned
	stop      context.CancelFunc
	pending   []*pendingCall[A, R]
	reported  int
	err       error    // the first error of Report
	skipped   bool     // a call was not made, because startCtx was done
	uncertain []string // the arguments of the calls whose unknown outcome err does not report
}

// Run makes a call for each argument, and returns when all calls have returned. Its memory does not
// grow with the number of arguments. It returns the first error of Report, or else the error of ctx
// if that has prevented a call.
func (c Calls[A, R]) Run(ctx context.Context, a *app.App, args iter.Seq[A]) error {
	r := &run[A, R]{Calls: c}
	r.startCtx, r.stop = context.WithCancel(ctx)
	defer r.stop()
	r.callCtx = r.startCtx
	if !c.ReadOnly {
		var cancel context.CancelFunc
		r.callCtx, cancel = withGrace(ctx, interruptGrace)
		defer cancel()
	}
	for arg := range args {
		if r.startCtx.Err() != nil {
			r.skipped = true
			break
		}
		r.start(arg)
		for len(r.pending) >= min(max(r.reported/reportsPerSlot, 1), maxInFlight) {
			r.reportOldest()
		}
	}
	for len(r.pending) > 0 {
		r.reportOldest()
	}
	if len(r.uncertain) > 0 {
		a.Warn("the masters did not respond for %s: these changes may have taken effect", strings.Join(r.uncertain, ", "))
	}
	if r.skipped {
		return cmp.Or(r.err, ctx.Err())
	}
	return r.err
}

// start starts the call for arg, behind the pending calls that it conflicts with.
func (r *run[A, R]) start(arg A) {
	var conflicting []chan struct{}
	for _, earlier := range r.pending {
		if earlier.arg == arg || (r.Conflict != nil && r.Conflict(earlier.arg, arg)) {
			conflicting = append(conflicting, earlier.done)
		}
	}
	p := &pendingCall[A, R]{arg: arg, done: make(chan struct{})}
	r.pending = append(r.pending, p)
	go func() {
		defer close(p.done)
		for _, done := range conflicting {
			<-done
		}
		p.started = r.startCtx.Err() == nil
		if p.started {
			p.result, p.err = r.Call(r.callCtx, arg)
		}
	}()
}

// reportOldest waits for the oldest pending call, and reports its result.
func (r *run[A, R]) reportOldest() {
	p := r.pending[0]
	r.pending = r.pending[1:]
	<-p.done
	r.skipped = r.skipped || !p.started
	if !p.started || (r.ReadOnly && (r.err != nil || r.skipped)) {
		return
	}
	r.reported++
	isStopping := r.startCtx.Err() != nil
	err := r.Report(p.arg, p.result, p.err)
	if isStopping && errors.Is(p.err, client.ErrUncertain) {
		r.uncertain = append(r.uncertain, fmt.Sprint(p.arg))
	}
	if err != nil && r.err == nil {
		r.err = err
		r.stop()
	}
}

// withGrace returns a context that has the values of ctx, and is cancelled a grace period after ctx.
// cancel waits for the goroutine that watches ctx.
func withGrace(ctx context.Context, grace time.Duration) (_ context.Context, cancel context.CancelFunc) {
	late, cancelLate := context.WithCancelCause(context.WithoutCancel(ctx))
	done := make(chan struct{})
	stopWatching := context.AfterFunc(ctx, func() {
		defer close(done)
		_ = sleep.For(late, grace) // an error means that the calls have returned
		cancelLate(context.Cause(ctx))
	})
	return late, func() {
		cancelLate(nil)
		if !stopWatching() {
			<-done
		}
	}
}
