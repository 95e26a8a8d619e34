package worker_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/worker"
)

// inSaga charges inside a saga called name, and then calls rest there.
func (r *workflowRig) inSaga(ctx context.Context, name string, rest func(context.Context) error) (err error) {
	ctx, saga := worker.NewSaga(ctx, name)
	defer func() { err = saga.Finish(err) }()
	if err := r.step(ctx, "charge ", name); err != nil {
		return err
	}
	saga.OnFailure("refund "+name, func(context.Context) error {
		r.record("refund ", name)
		return nil
	})
	return rest(ctx)
}

func awaitApproval(ctx context.Context) error { return waitSignal(ctx, "approve", 0) }

func (r *workflowRig) cancel() {
	r.Helper()
	_, _, err := r.master.Client().Cancel(r.Context(), r.id, "")
	r.must(err)
}

func TestCancelledSagas(t *testing.T) {
	for name, c := range map[string]struct {
		handler              func(context.Context, *workflowRig) error
		state, text, effects string
	}{
		"suspended": {func(ctx context.Context, r *workflowRig) error {
			return errors.Join(r.inSaga(ctx, "a", awaitApproval), r.step(ctx, "ship"))
		}, "CANCELLED", "", "charge a, refund a"},
		"kept": {func(ctx context.Context, r *workflowRig) error {
			return errors.Join(fillHistory(ctx), r.inSaga(ctx, "a", awaitApproval))
		}, "CANCELLED", "", "charge a, refund a"},
		"after its block": {func(ctx context.Context, r *workflowRig) error {
			return errors.Join(r.inSaga(ctx, "a", func(ctx context.Context) error { return nap(ctx, "nap") }), awaitApproval(ctx))
		}, "CANCELLED", "", "charge a"},
		"nested": {func(ctx context.Context, r *workflowRig) error {
			return r.inSaga(ctx, "a", func(ctx context.Context) error { return r.inSaga(ctx, "b", awaitApproval) })
		}, "CANCELLED", "", "charge a, charge b, refund b, refund a"},
		"side by side": {func(ctx context.Context, r *workflowRig) error {
			g, ctx := worker.NewGroup(ctx)
			g.Go(func() error {
				return r.inSaga(ctx, "a", func(ctx context.Context) error { return waitSignal(ctx, "other", 0) })
			})
			g.Go(func() error { return errors.Join(nap(ctx, "nap"), r.inSaga(ctx, "b", awaitApproval)) })
			return g.Wait()
		}, "CANCELLED", "", "charge a, charge b, refund b, refund a"},
		"with a child": {func(ctx context.Context, r *workflowRig) error {
			err := r.inSaga(ctx, "a", func(ctx context.Context) error {
				_, err := rigChild.Call(ctx, "approve", "snooze")
				return err
			})
			return errors.Join(err, r.step(ctx, "fall back"), worker.Publish(ctx, "status", "failed"))
		}, "CANCELLED", "", "charge a, refund a"},
		"compensation with a backoff": {func(ctx context.Context, r *workflowRig) error {
			ctx, saga := worker.NewSaga(ctx, "a")
			saga.OnFailure("refund", func(ctx context.Context) error {
				_, err := worker.StepWith(ctx, "bank", worker.StepPolicy{BackoffBase: time.Millisecond}, func(context.Context) (int, error) {
					if r.record("try") == 1 {
						return 0, errDeclined
					}
					return 0, nil
				})
				return err
			})
			return saga.Finish(awaitApproval(ctx))
		}, "CANCELLED", "", "try, try"},
		"compensation that fails": {func(ctx context.Context, r *workflowRig) error {
			return r.inSaga(ctx, "a", func(ctx context.Context) error {
				ctx, saga := worker.NewSaga(ctx, "b")
				saga.OnFailure("release", func(context.Context) error { return worker.Permanent(errDeclined) })
				return saga.Finish(awaitApproval(ctx))
			})
		}, "DEAD", `compensation "release" failed: declined`, "charge a, refund a"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newWorkflowRig(t)
			r.keepHandlers()
			r.deploy(func(ctx context.Context, _ int) (int, error) { return 0, c.handler(ctx, r) })
			r.awaitWait("approve")
			r.cancel()
			r.wantEnd(c.state, c.text, c.effects)
		})
	}
}

func TestAnApprovalThatNoWorkerHasSeenDoesNotCompleteACancelledSaga(t *testing.T) {
	r := newWorkflowRig(t)
	handler := func(ctx context.Context, _ int) (int, error) { return 0, r.inSaga(ctx, "a", awaitApproval) }
	r.deploy(handler)
	r.awaitWait("approve")
	r.stopWorker()
	r.must(r.master.Client().Signal(r.Context(), r.id, "approve", 1))
	r.cancel()
	if report := r.replay(handler, r.history()); fmt.Sprint(report.WouldRun, report.Unused) != "[refund a] []" {
		t.Errorf("the replay test reports %+v", report)
	}
	r.deploy(handler)
	r.wantEnd("CANCELLED", "", "charge a, refund a")
	if report := r.replay(handler, r.history()); report.Outcome != worker.ReplayCompensated {
		t.Errorf("the replay test reports %+v", report)
	}
}

// A cancelled task starts no new step, so one that was added before the saga hides its compensations.
func TestCancelledSagaBehindANewStepStops(t *testing.T) {
	r := newWorkflowRig(t)
	handler := func(ctx context.Context, _ int) (int, error) { return 0, r.inSaga(ctx, "a", awaitApproval) }
	r.deploy(handler)
	r.awaitWait("approve")
	r.deploy(func(ctx context.Context, n int) (int, error) {
		r.check(r.step(ctx, "audit"))
		return handler(ctx, n)
	})
	r.cancel()
	r.wantEnd("DEAD", `does not get to "charge a"`, "charge a")
	r.deploy(handler)
	_, err := r.master.Client().Retry(r.Context(), r.id)
	r.must(err)
	r.wantEnd("CANCELLED", "", "charge a, refund a")
}

func TestCancellationBetweenASagaAndTheSuccess(t *testing.T) {
	for name, c := range map[string]struct {
		hasLaterStep bool
		effects      string
	}{
		"the saga is the last work": {false, "charge a, refund a"},
		"a step follows the saga":   {true, "charge a, mail"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newWorkflowRig(t)
			r.deploy(func(ctx context.Context, _ int) (int, error) {
				err := r.inSaga(ctx, "a", func(context.Context) error { return nil })
				if c.hasLaterStep {
					err = errors.Join(err, r.step(ctx, "mail"))
				}
				if running := worker.TaskOf(ctx); running.Attempt == 1 {
					_, _, cancelErr := r.master.Client().Cancel(r.Context(), running.ID, "")
					r.check(cancelErr)
				}
				return 0, err
			})
			r.wantEnd("CANCELLED", "", c.effects)
		})
	}
}

// The step outlasts the time after which a handler counts as hung.
func TestCancellationWaitsForTheStepOfASaga(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	r := newWorkflowRig(t)
	r.deploy(func(ctx context.Context, _ int) (_ int, err error) {
		ctx, saga := worker.NewSaga(ctx, "order")
		defer func() { err = saga.Finish(err) }()
		if err := runStep(ctx, "charge", func(ctx context.Context) error {
			_, _, err := r.master.Client().Cancel(ctx, worker.TaskOf(ctx).ID, "")
			if err := errors.Join(err, sleep.For(ctx, 11*time.Second)); err != nil {
				return err
			}
			r.record("charge")
			return nil
		}); err != nil {
			return 0, err
		}
		saga.OnFailure("refund", func(context.Context) error { r.record("refund"); return nil })
		return 0, r.step(ctx, "ship")
	})
	r.wantEnd("CANCELLED", "", "charge, refund")
}

func TestASagasStepPublishesAndNestsAfterTheCancellation(t *testing.T) {
	r := newWorkflowRig(t)
	r.deploy(func(ctx context.Context, _ int) (int, error) {
		return 0, r.inSaga(ctx, "a", func(ctx context.Context) error {
			return runStep(ctx, "book", func(ctx context.Context) error {
				_, _, err := r.master.Client().Cancel(ctx, worker.TaskOf(ctx).ID, "")
				if err := errors.Join(err, worker.Publish(ctx, "status", "booking"), r.step(ctx, "inner")); err != nil {
					return err
				}
				r.record("book")
				return nil
			})
		})
	})
	r.wantEnd("CANCELLED", "", "charge a, inner, book, refund a")
}

func TestACancelledSagaAddsTheCompensationAfterAReply(t *testing.T) {
	r := newWorkflowRig(t)
	r.deploy(func(ctx context.Context, _ int) (_ int, err error) {
		request, err := worker.NextRequest[int, int](ctx, "pay", 0).Get(ctx)
		if err != nil {
			return 0, err
		}
		ctx, saga := worker.NewSaga(ctx, "payment")
		defer func() { err = saga.Finish(err) }()
		err = runStep(ctx, "charge", func(ctx context.Context) error {
			r.record("charge")
			_, _, err := r.master.Client().Cancel(ctx, worker.TaskOf(ctx).ID, "")
			return err
		})
		if err != nil {
			return 0, err
		}
		if err := request.Answer(ctx, 1); err != nil {
			return 0, err
		}
		saga.OnFailure("refund", func(context.Context) error {
			r.record("refund")
			return nil
		})
		return 0, awaitApproval(ctx)
	})
	if _, err := r.master.Client().Ask(r.Context(), client.Signal{Task: r.id, Name: "pay", Value: 1}); err == nil {
		r.Error("a payment that is refunded has got its answer")
	}
	r.wantEnd("CANCELLED", "", "charge, refund")
}

func TestRetryRunsAFailedCompensationAgain(t *testing.T) {
	r := newWorkflowRig(t)
	var isRepaired atomic.Bool
	r.deploy(func(ctx context.Context, _ int) (int, error) {
		return 0, r.inSaga(ctx, "a", func(ctx context.Context) (err error) {
			ctx, saga := worker.NewSaga(ctx, "room")
			defer func() { err = saga.Finish(err) }()
			saga.OnFailure("release", func(context.Context) error {
				if !isRepaired.Load() {
					return worker.Permanent(errDeclined)
				}
				r.record("release")
				return nil
			})
			return awaitApproval(ctx)
		})
	})
	r.awaitWait("approve")
	r.cancel()
	r.wantEnd("DEAD", "declined", "charge a, refund a")
	isRepaired.Store(true)
	_, err := r.master.Client().Retry(r.Context(), r.id)
	r.must(err)
	r.wantEnd("CANCELLED", "", "charge a, refund a, release")
}

func TestASagaCompensatesAtItsDeadline(t *testing.T) {
	r := newWorkflowRig(t)
	receipt, err := rigFlow.Submit(r.Context(), r.master.Client(), 0, func(t *client.Task) { t.Deadline = time.Hour })
	r.must(err)
	r.id = receipt.ID
	r.deploy(func(ctx context.Context, _ int) (int, error) { return 0, r.inSaga(ctx, "a", awaitApproval) })
	r.awaitWait("approve")
	r.must(r.master.Advance(r.Context(), 2*time.Hour))
	r.wantEnd("DEAD", "", "charge a, refund a")
}

func TestCancellingADeadSagaCompensates(t *testing.T) {
	r := newWorkflowRig(t)
	r.deploy(func(ctx context.Context, _ int) (int, error) {
		return 0, r.inSaga(ctx, "a", func(context.Context) error { return errDeclined })
	})
	r.wantEnd("DEAD", "declined", "charge a")
	r.cancel()
	r.wantEnd("CANCELLED", "", "charge a, refund a")
}

func TestACompensatingRunThatFailsEarlyIsRetried(t *testing.T) {
	r := newWorkflowRig(t)
	var fails atomic.Bool
	r.deploy(func(ctx context.Context, _ int) (int, error) {
		if fails.Swap(false) {
			return 0, errDeclined
		}
		return 0, r.inSaga(ctx, "a", awaitApproval)
	})
	r.awaitWait("approve")
	fails.Store(true)
	r.cancel()
	r.wantEnd("CANCELLED", "", "charge a, refund a")
}

func TestSagasThatLoseARace(t *testing.T) {
	errWon := errors.New("won")
	loser := func(ctx context.Context, r *workflowRig) func() error {
		return func() error { return r.inSaga(ctx, "a", awaitApproval) }
	}
	runWorkflowCases(t, map[string]workflowCase{
		"cancelled by the winner": {func(ctx context.Context, r *workflowRig) error {
			racing, cancel := context.WithCancel(ctx)
			defer cancel()
			g, _ := worker.NewGroup(ctx)
			g.Go(loser(racing, r))
			r.check(nap(ctx, "limit"))
			cancel()
			if err := g.Wait(); !errors.Is(err, context.Canceled) || worker.IsPermanent(err) {
				return worker.Permanent(fmt.Errorf("the loser has returned %v", err))
			}
			return errors.Join(nap(ctx, "replay"), r.step(ctx, "go on"))
		}, "SUCCEEDED", "", "charge a, refund a, go on"},
		"unfinished at the return": {func(ctx context.Context, r *workflowRig) error {
			g, ctx := worker.NewGroup(ctx)
			g.Go(func() error { return errors.Join(loser(ctx, r)(), r.step(ctx, "too late")) })
			return nap(ctx, "limit")
		}, "SUCCEEDED", "", "charge a, refund a"},
		"blocked outside its context": {func(ctx context.Context, r *workflowRig) error {
			g, _ := worker.NewGroup(ctx)
			g.Go(func() error { return r.inSaga(ctx, "a", func(context.Context) error { return awaitApproval(ctx) }) })
			return nap(ctx, "limit")
		}, "SUCCEEDED", "", "charge a, refund a"},
		"ended by the winner's error": {func(ctx context.Context, r *workflowRig) error {
			g, racing := worker.NewGroup(ctx)
			g.Go(loser(racing, r))
			g.Go(func() error { return errors.Join(nap(racing, "limit"), errWon) })
			_ = g.Wait()
			return r.step(ctx, "go on")
		}, "SUCCEEDED", "", "charge a, go on, refund a"},
		"beside an error that is retried": {func(ctx context.Context, r *workflowRig) error {
			g, racing := worker.NewGroup(ctx)
			g.Go(loser(racing, r))
			g.Go(func() error { return errors.Join(nap(racing, "limit"), errDeclined) })
			return g.Wait()
		}, "DEAD", "declined", "charge a"},
		"without a call of Finish": {func(ctx context.Context, r *workflowRig) error {
			ctx, saga := worker.NewSaga(ctx, "a")
			saga.OnFailure("refund", func(context.Context) error { return errDeclined })
			return r.step(ctx, "charge")
		}, "SUCCEEDED", "", "charge"},
	})
}

func TestALostSagaCompensatesBeforeARestart(t *testing.T) {
	r := newWorkflowRig(t)
	r.deploy(func(ctx context.Context, round int) (int, error) {
		if round > 0 {
			return 0, nil
		}
		_ = r.inSaga(ctx, "a", func(context.Context) error { return errDeclined })
		return 0, rigFlow.Restart(ctx, 1)
	})
	r.wantEnd("SUCCEEDED", "", "charge a, refund a")
}
