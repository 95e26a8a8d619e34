package worker_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/worker"
)

// bookInSaga charges and then books, and compensates both.
func (r *workflowRig) bookInSaga(ctx context.Context, book func(context.Context) error) (err error) {
	ctx, saga := worker.NewSaga(ctx, "trip")
	defer func() { err = saga.Finish(err) }()
	if err := r.step(ctx, "charge"); err != nil {
		return err
	}
	saga.OnFailure("refund", func(context.Context) error { r.record("refund"); return nil })
	if err := book(ctx); err != nil {
		return err
	}
	saga.OnFailure("release", func(context.Context) error { r.record("release"); return nil })
	return awaitApproval(ctx)
}

// cutOffAndCancel lets a shutdown interrupt the step "book" after its effect, and then cancels the task.
func (r *workflowRig) cutOffAndCancel() {
	r.config.DrainTimeout = time.Millisecond
	r.deploy(func(ctx context.Context, _ int) (int, error) {
		return 0, r.bookInSaga(ctx, func(ctx context.Context) error {
			return runStep(ctx, "book", func(ctx context.Context) error {
				r.record("book")
				<-ctx.Done()
				return ctx.Err()
			})
		})
	})
	r.eventually("the booking", func() bool { return len(r.recorded()) == 2 })
	r.stopWorker()
	r.cancel()
}

func TestTheRepeatOfACutOffStepIsRetried(t *testing.T) {
	for name, c := range map[string]struct {
		policy         *worker.StepPolicy
		failures       int32
		state, effects string
	}{
		"with the task":                     {nil, 1, "CANCELLED", "charge, book, release, refund"},
		"with its policy":                   {&worker.StepPolicy{BackoffBase: time.Millisecond}, 2, "CANCELLED", "charge, book, release, refund"},
		"beyond its policy":                 {&worker.StepPolicy{BackoffBase: time.Millisecond}, 3, "CANCELLED", "charge, book, release, refund"},
		"with a policy that never succeeds": {&worker.StepPolicy{BackoffBase: time.Millisecond}, 100, "DEAD", "charge, book"},
		"until the task dies":               {nil, 100, "DEAD", "charge, book"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newWorkflowRig(t)
			r.cutOffAndCancel()
			var calls atomic.Int32
			repeat := func(context.Context) (int, error) {
				if calls.Add(1) <= c.failures {
					return 0, errDeclined
				}
				return 0, nil
			}
			r.deploy(func(ctx context.Context, _ int) (int, error) {
				return 0, r.bookInSaga(ctx, func(ctx context.Context) (err error) {
					if c.policy != nil {
						_, err = worker.StepWith(ctx, "book", *c.policy, repeat)
					} else {
						_, err = worker.Step(ctx, "book", repeat)
					}
					return err
				})
			})
			r.wantEnd(c.state, "", c.effects)
			if c.state == "DEAD" {
				r.wantEnd("DEAD", "declined\n\nThe task was cancelled, and has not compensated", c.effects)
				r.cancel()
				r.wantEnd("CANCELLED", "", "charge, book, refund")
			}
		})
	}
}

func TestAStepThatTheDeadlineInterruptsIsCompensated(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	r := newWorkflowRig(t)
	receipt, err := rigFlow.Submit(r.Context(), r.master.Client(), 0, func(t *client.Task) { t.Deadline = time.Hour })
	r.must(err)
	r.id = receipt.ID
	r.must(r.master.Advance(r.Context(), time.Hour-3*time.Second))
	var isBooked atomic.Bool
	r.deploy(func(ctx context.Context, _ int) (int, error) {
		return 0, r.bookInSaga(ctx, func(ctx context.Context) error {
			return runStep(ctx, "book", func(ctx context.Context) error {
				if isBooked.Swap(true) {
					return nil
				}
				r.record("book")
				<-ctx.Done()
				return ctx.Err()
			})
		})
	})
	_, err = r.master.Client().Wait(r.Context(), r.id)
	r.must(err)
	if isBooked.Load() { // on a slow machine, the deadline can come first
		r.wantEnd("DEAD", "", "charge, book, release, refund")
	}
}

func TestASagasStepRecordsALargeResultAfterTheCancellation(t *testing.T) {
	r := newWorkflowRig(t)
	r.deploy(func(ctx context.Context, _ int) (int, error) {
		return 0, r.bookInSaga(ctx, func(outer context.Context) error {
			_, err := worker.Step(outer, "book", func(ctx context.Context) (string, error) {
				r.record("book")
				_, _, err := r.master.Client().Cancel(ctx, worker.TaskOf(ctx).ID, "")
				<-outer.Done()
				return strings.Repeat("x", 2<<20), err
			})
			return err
		})
	})
	r.wantEnd("CANCELLED", "", "charge, book, release, refund")
}

func TestACancelledSagaAddsTheCompensationAfterAValidator(t *testing.T) {
	r := newWorkflowRig(t)
	r.deploy(func(ctx context.Context, _ int) (int, error) {
		request, err := worker.NextRequest[int, int](ctx, "pay", 0).Get(ctx)
		if err != nil {
			return 0, err
		}
		return 0, r.bookInSaga(ctx, func(ctx context.Context) error {
			err := runStep(ctx, "book", func(ctx context.Context) error {
				r.record("book")
				_, _, err := r.master.Client().Cancel(ctx, worker.TaskOf(ctx).ID, "")
				return err
			})
			_, validateErr := request.Validate(ctx, func(int) error { return nil })
			return errors.Join(err, validateErr)
		})
	})
	if _, err := r.master.Client().Ask(r.Context(), client.Signal{Task: r.id, Name: "pay", Value: 1}); err == nil {
		r.Error("a payment that is refunded has got its answer")
	}
	r.wantEnd("CANCELLED", "", "charge, book, release, refund")
}

func TestAFailedGroupStartsNoChild(t *testing.T) {
	r := newWorkflowRig(t)
	r.deploy(func(ctx context.Context, _ int) (_ int, err error) {
		ctx, saga := worker.NewSaga(ctx, "trip")
		defer func() { err = saga.Finish(err) }()
		g, groupCtx := worker.NewGroup(ctx)
		g.Go(func() error { return worker.Permanent(errDeclined) })
		g.Go(func() error {
			if _, err := rigChild.Call(groupCtx, "hotel", "book"); !errors.Is(err, context.Canceled) {
				r.Errorf("the call has returned %v, want context.Canceled", err)
			}
			return nil
		})
		g.Go(func() error { return r.step(groupCtx, "mail") }) // a step sends the calls that are queued
		return 0, g.Wait()
	})
	r.wantEnd("DEAD", "declined", "mail")
	for _, step := range r.history().Task.GetSteps() {
		if step.GetName() == "hotel" {
			t.Error("the child was started")
		}
	}
}

func TestAStepThatIsCutOffInABranchIsRepeatedAndUndone(t *testing.T) {
	type booking = func(context.Context) error
	for name, c := range map[string]struct {
		handler     func(context.Context, *workflowRig, booking) error
		isCancelled bool
		state       string
	}{
		"beside a failed branch": {func(ctx context.Context, _ *workflowRig, book booking) error {
			return withSaga(ctx, "order", func(ctx context.Context, _ *worker.Saga) error {
				g, ctx := worker.NewGroup(ctx)
				g.Go(func() error { return book(ctx) })
				g.Go(func() error { return runStep(ctx, "rival", decline) })
				return g.Wait()
			})
		}, false, "DEAD"},
		"outlasting a failed saga": {func(ctx context.Context, _ *workflowRig, book booking) error {
			return withSaga(ctx, "order", func(ctx context.Context, _ *worker.Saga) error {
				g, _ := worker.NewGroup(ctx)
				g.Go(func() error { return book(ctx) })
				return runStep(ctx, "rival", decline)
			})
		}, false, "DEAD"},
		"outlasting the handler": {func(ctx context.Context, r *workflowRig, book booking) error {
			raceWithRival(ctx, r, book)
			return nil
		}, false, "SUCCEEDED"},
		"after a loser's failed step": {func(ctx context.Context, r *workflowRig, book booking) error {
			_ = raceWithRival(ctx, r, func(ctx context.Context) error {
				return withSaga(ctx, "loser", func(ctx context.Context, _ *worker.Saga) error { return r.slowStep(ctx, "pay", decline) })
			}).Wait()
			return book(ctx)
		}, true, "CANCELLED"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newWorkflowRig(t)
			r.config.DrainTimeout = time.Millisecond
			book := func(ctx context.Context) error {
				return withSaga(ctx, "trip", func(ctx context.Context, saga *worker.Saga) error {
					err := r.slowStep(ctx, "book", func(ctx context.Context) error {
						if r.record("book") == 1 {
							<-ctx.Done()
						}
						return ctx.Err()
					})
					if err != nil {
						return err
					}
					saga.OnFailure("release", r.effect("release"))
					return awaitApproval(ctx)
				})
			}
			handler := func(ctx context.Context, _ int) (int, error) { return 0, c.handler(ctx, r, book) }
			r.deploy(handler)
			r.eventually("the booking", func() bool { return len(r.recorded()) == 1 })
			r.stopWorker()
			if c.isCancelled {
				r.cancel()
			}
			r.deploy(handler)
			r.wantEnd(c.state, "", "book, book, release")
		})
	}
}

// A suspension would tell the masters that no step was cut off.
func TestAWaitDoesNotHideThatAShutdownHasInterruptedAStep(t *testing.T) {
	r := newWorkflowRig(t)
	r.config.DrainTimeout = time.Millisecond
	var calls atomic.Int32
	handler := func(ctx context.Context, _ int) (int, error) {
		g, ctx := worker.NewGroup(ctx)
		g.Go(func() error { return waitSignal(ctx, "other", 0) })
		g.Go(func() error {
			return runStep(ctx, "rest", func(ctx context.Context) error { return worker.Sleep(ctx, "inside", time.Hour) })
		})
		defer func() { _ = nap(ctx, "cool down") }()
		return 0, r.bookInSaga(ctx, func(ctx context.Context) error {
			return runStep(ctx, "book", func(ctx context.Context) error {
				if r.record("book"); calls.Add(1) == 1 {
					<-ctx.Done()
				}
				return ctx.Err()
			})
		})
	}
	r.deploy(handler)
	r.eventually("the booking", func() bool { return calls.Load() == 1 })
	r.stopWorker()
	r.cancel()
	r.deploy(handler)
	r.wantEnd("CANCELLED", "", "charge, book, book, release, refund")
}
