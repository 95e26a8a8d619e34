package worker_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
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

// undoIfBooked adds a compensation for each child task whose result is not zero.
func (r *workflowRig) undoIfBooked(saga *worker.Saga, results ...int) {
	for i, result := range results {
		if result != 0 {
			saga.OnFailure(fmt.Sprint("undo ", i), func(context.Context) error { r.record("undo"); return nil })
		}
	}
}

// deployFamily runs a saga that undoes the successes among the results of collect. With an input other than 0, the
// workflow is a child.
func (r *workflowRig) deployFamily(collect func(context.Context) ([]int, error), child func(context.Context, int) error) {
	r.config.Slots = 4
	r.deploy(func(ctx context.Context, n int) (_ int, err error) {
		if n != 0 {
			return n, child(ctx, n)
		}
		ctx, saga := worker.NewSaga(ctx, "order")
		defer func() { err = saga.Finish(err) }()
		results, err := collect(ctx)
		r.undoIfBooked(saga, results...)
		return 0, err
	})
}

func TestACancelledSagaUndoesAChildThatHasSucceededBesideAWaitingOne(t *testing.T) {
	for name, collect := range map[string]func(context.Context) ([]int, error){
		"All": func(ctx context.Context) ([]int, error) {
			return worker.All(rigFlow.Start(ctx, "stock", 1), rigFlow.Start(ctx, "ship", 2)).Get(ctx)
		},
		"group": func(ctx context.Context) ([]int, error) {
			results := make([]int, 2)
			g, ctx := worker.NewGroup(ctx)
			for i, name := range []string{"stock", "ship"} {
				g.Go(func() (err error) {
					results[i], err = rigFlow.Call(ctx, name, i+1)
					return err
				})
			}
			return results, g.Wait()
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newWorkflowRig(t)
			r.deployFamily(collect, func(ctx context.Context, n int) error {
				if n == 2 {
					return awaitApproval(ctx)
				}
				return r.step(ctx, "book")
			})
			r.eventually("the first child", func() bool { return len(r.history().Task.GetSteps()) > 0 })
			r.cancel()
			r.wantEnd("CANCELLED", "", "book, undo")
		})
	}
}

func TestAChildWhoseSagaHasClosedIsUndoneOnce(t *testing.T) {
	noMore := func(context.Context) error { return nil }
	outlast := func(ctx context.Context, r *workflowRig) {
		r.cancel()
		<-ctx.Done()
	}
	for name, c := range map[string]struct {
		child                func(context.Context, *workflowRig) error
		state, text, effects string
	}{
		"during the next step": {func(ctx context.Context, r *workflowRig) error {
			err := r.inSaga(ctx, "a", noMore)
			ctx, cancel := context.WithTimeout(ctx, time.Minute)
			defer cancel()
			_, mailErr := worker.Step(ctx, "mail", func(ctx context.Context) (int, error) { r.cancel(); return 0, nil })
			return errors.Join(err, mailErr)
		}, "SUCCEEDED", "", "charge a, undo"},
		"before the next step": {func(ctx context.Context, r *workflowRig) error {
			err := errors.Join(r.inSaga(ctx, "a", noMore), r.inSaga(ctx, "b", noMore))
			if worker.TaskOf(ctx).Attempt == 1 {
				outlast(ctx, r)
			}
			return errors.Join(err, r.step(ctx, "mail"))
		}, "CANCELLED", "", "charge a, charge b, refund b"},
		"after a step of another branch": {func(ctx context.Context, r *workflowRig) error {
			g, _ := worker.NewGroup(ctx)
			closed := make(chan struct{})
			err := r.inSaga(ctx, "a", func(inner context.Context) error {
				started := make(chan struct{})
				g.Go(func() error {
					_, err := worker.Step(ctx, "ship", func(context.Context) (int, error) { close(started); <-closed; return 0, nil })
					return err
				})
				_, err := worker.Step(inner, "pack", func(context.Context) (int, error) { <-started; return 0, nil })
				return err
			})
			close(closed)
			err = errors.Join(err, g.Wait())
			if worker.TaskOf(ctx).Attempt == 1 {
				outlast(ctx, r)
			}
			return err
		}, "DEAD", `"ship" had ended, so nothing has undone its work`, "charge a"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newWorkflowRig(t)
			var childID atomic.Uint64
			submitted := make(chan struct{})
			r.deployFamily(func(ctx context.Context) ([]int, error) {
				return worker.All(rigFlow.Start(ctx, "stock", 1)).Get(ctx)
			}, func(ctx context.Context, _ int) error {
				<-submitted
				childID.Store(worker.TaskOf(ctx).ID)
				return c.child(ctx, r)
			})
			close(submitted)
			r.wantEnd("CANCELLED", "", c.effects)
			r.id = childID.Load()
			r.wantEnd(c.state, c.text, c.effects)
		})
	}
}
