package worker

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestHandlerThatOutlivesItsTimeout(t *testing.T) {
	sleep := func(d time.Duration) func(context.Context) { return func(context.Context) { time.Sleep(d) } }
	for _, c := range []struct {
		name               string
		timeout, stopGrace time.Duration
		middleware         []Middleware
		work               func(context.Context)
		want               Verb
		wantAfter          time.Duration
	}{
		{name: "slow", timeout: time.Minute, work: sleep(110 * time.Second), want: VerbComplete, wantAfter: 110 * time.Second},
		{name: "slow, in middleware", timeout: time.Minute, middleware: []Middleware{Timeout(time.Hour)}, work: sleep(70 * time.Second), want: VerbComplete, wantAfter: 70 * time.Second},
		{name: "checks only before the timeout", timeout: time.Minute, work: func(ctx context.Context) {
			if ctx.Err() == nil {
				time.Sleep(70 * time.Second)
			}
		}, want: VerbComplete, wantAfter: 70 * time.Second},
		{name: "waits for the stop", timeout: time.Minute, work: func(ctx context.Context) { <-ctx.Done() }, want: VerbFail, wantAfter: time.Minute},
		{name: "waits for the stop, in middleware", timeout: time.Minute, middleware: []Middleware{Timeout(time.Hour)}, work: func(ctx context.Context) { <-ctx.Done() }, want: VerbFail, wantAfter: time.Minute},
		{name: "polls for the stop", timeout: time.Minute, work: func(ctx context.Context) {
			for ctx.Err() == nil {
				time.Sleep(7 * time.Second)
			}
		}, want: VerbFail, wantAfter: 63 * time.Second},
		{name: "hung", timeout: time.Minute, work: sleep(9 * time.Hour), want: VerbFail, wantAfter: 2 * time.Minute},
		{name: "hung, with a short timeout", timeout: time.Second, work: sleep(9 * time.Hour), want: VerbFail, wantAfter: 11 * time.Second},
		{name: "hung, with a long timeout", timeout: 2 * time.Hour, work: sleep(9 * time.Hour), want: VerbFail, wantAfter: 3 * time.Hour},
		{name: "hung, with a stop grace", timeout: time.Minute, stopGrace: 5 * time.Minute, work: sleep(9 * time.Hour), want: VerbFail, wantAfter: 6 * time.Minute},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				handler := func(ctx context.Context, _ *Task) (Result, error) {
					c.work(ctx)
					return Result{}, nil
				}
				w := &worker{cfg: Config{Default: wrapHandler(handler, c.middleware)}}
				w.table = newAttemptTable(t.Context(), "w1", 1, w.execute)
				w.table.log = slog.New(slog.DiscardHandler)
				defer w.table.close(true)
				start := time.Now()
				w.table.applyMessage(&taskraftv1.MasterMessage{Assignments: []*taskraftv1.Assignment{
					{Task: 1, Fence: 1, Timeout: durationpb.New(c.timeout), StopGrace: durationpb.New(c.stopGrace)},
				}}, nil)
				time.AfterFunc(c.timeout, func() { w.table.abort(1, ErrTimedOut) })
				r, err := w.table.awaitReport(t.Context(), 1)
				if err != nil || r.verb() != c.want || time.Since(start) != c.wantAfter {
					t.Errorf("got %s after %s, %v; want %s after %s", r.verb(), time.Since(start), err, c.want, c.wantAfter)
				}
				if isHung := c.want == VerbFail && c.wantAfter > c.timeout+5*time.Second; isHung && len(w.table.stuckFences()) != 1 {
					t.Error("the hung handler does not keep its slot")
				}
			})
		})
	}
}

// A resumed handler can return before the goroutine of its slot has done anything else.
func TestResumedHandlerReportsAStopThatItMayHaveNoticed(t *testing.T) {
	k := &keptHandler{workflow: new(workflowRun), ctx: t.Context(), expiryTimer: time.NewTimer(time.Hour), suspended: true}
	k.setAttempt(&attempt{task: Task{ID: 1, Fence: 1}})
	next := &attempt{task: Task{ID: 1, Fence: 2}}
	if !k.resume(next, &workflowRun{resumedFence: 1}) {
		t.Fatal("the handler was not resumed")
	}
	next.ctx.cancelWith(ErrCancelled)
	if err := next.checkSuccess(); err != ErrCancelled {
		t.Errorf("got %v, want ErrCancelled", err)
	}
}
