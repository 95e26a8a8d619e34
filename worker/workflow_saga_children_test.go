package worker_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/worker"
)

// book is a child task that has its effect at once, and gets its response only after its workflow has been told to end.
func (r *workflowRig) book(ctx context.Context, command string) error {
	if command != "book and fail" {
		r.record("book")
	}
	isSignal := func(s *taskraftv1.Step) bool { return s.GetKind() == taskraftv1.StepKind_STEP_SIGNAL }
	r.eventually("the end of the saga", func() bool {
		parent, err := r.master.Client().Get(r.Context(), r.id)
		return err != nil || parent.GetCompensating() || slices.ContainsFunc(parent.GetSteps(), isSignal)
	})
	delay := 100 * time.Millisecond
	if command == "book slowly" {
		delay *= 3
	}
	if err := sleep.For(ctx, delay); err != nil || command != "book and fail" {
		return err
	}
	return errKilled
}

func (r *workflowRig) callAndAddUndo(ctx context.Context, saga *worker.Saga, command string) error {
	_, err := rigChild.Call(ctx, command, command)
	if err == nil {
		saga.OnFailure("undo "+command, func(context.Context) error { r.record("undo"); return nil })
	}
	return err
}

// bookAll runs three child tasks in a saga, beside the function sibling.
func (r *workflowRig) bookAll(ctx context.Context, sibling func(context.Context) error) (err error) {
	ctx, saga := worker.NewSaga(ctx, "trip")
	defer func() { err = saga.Finish(err) }()
	g, ctx := worker.NewGroup(ctx)
	for _, command := range []string{"book", "book slowly", "book and fail"} {
		g.Go(func() error { return r.callAndAddUndo(ctx, saga, command) })
	}
	g.Go(func() error { return sibling(ctx) })
	return g.Wait()
}

func TestASagaUndoesTheChildrenThatWereRunningAtItsEnd(t *testing.T) {
	never := func(ctx context.Context) error { return waitSignal(ctx, "never", 0) }
	for name, c := range map[string]struct {
		handler     func(context.Context, *workflowRig) error
		state, text string
	}{
		"cancelled": {func(ctx context.Context, r *workflowRig) error { return r.bookAll(ctx, never) }, "CANCELLED", ""},
		"failed": {func(ctx context.Context, r *workflowRig) error {
			return r.bookAll(ctx, func(ctx context.Context) error { return errors.Join(awaitApproval(ctx), worker.Permanent(errDeclined)) })
		}, "DEAD", "declined"},
		"lost a race": {func(ctx context.Context, r *workflowRig) error {
			racing, cancel := context.WithCancel(ctx)
			defer cancel()
			g, _ := worker.NewGroup(ctx)
			g.Go(func() error { return r.bookAll(racing, never) })
			err := awaitApproval(ctx)
			cancel()
			_ = g.Wait()
			return err
		}, "SUCCEEDED", ""},
		"left behind": {func(ctx context.Context, r *workflowRig) error {
			g, _ := worker.NewGroup(ctx)
			g.Go(func() error { return r.bookAll(ctx, never) })
			return awaitApproval(ctx)
		}, "SUCCEEDED", ""},
	} {
		for _, mode := range []string{"replayed", "kept"} {
			t.Run(name+"/"+mode, func(t *testing.T) {
				r := newWorkflowRig(t)
				r.keepHandlers()
				r.config.Slots = 8
				r.deploy(func(ctx context.Context, _ int) (int, error) {
					if mode == "kept" {
						if err := fillHistory(ctx); err != nil {
							return 0, err
						}
					}
					return 0, c.handler(ctx, r)
				})
				r.eventually("the bookings", func() bool { return len(r.recorded()) == 2 })
				if c.state == "CANCELLED" {
					r.cancel()
				} else {
					r.must(r.master.Client().Signal(r.Context(), r.id, "approve", nil))
				}
				r.wantEnd(c.state, c.text, "book, book, undo, undo")
			})
		}
	}
}

func TestAChildThatLosesARaceInsideASagaIsInterrupted(t *testing.T) {
	r := newWorkflowRig(t)
	r.deploy(func(ctx context.Context, _ int) (int, error) {
		return 0, r.inSaga(ctx, "a", func(ctx context.Context) error {
			slow := rigChild.Start(ctx, "slow", "hang")
			if err := nap(ctx, "limit"); err != nil {
				return err
			}
			slow.Cancel()
			return worker.Permanent(errDeclined)
		})
	})
	r.wantEnd("DEAD", "declined", "charge a, refund a")
}
