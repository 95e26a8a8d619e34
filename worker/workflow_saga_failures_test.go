package worker_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/worker"
)

func TestTheErrorOfACompensationInABranchIsNotLost(t *testing.T) {
	const text = `compensation "refund" failed`
	runWorkflowCases(t, map[string]workflowCase{
		"another branch fails first": {func(ctx context.Context, r *workflowRig) error {
			g, ctx := worker.NewGroup(ctx)
			g.Go(func() error { return r.failToRefund(ctx, decline) })
			g.Go(func() error { return runStep(ctx, "rival", decline) })
			return g.Wait()
		}, "DEAD", text, ""},
		"the branch loses a race": {func(ctx context.Context, r *workflowRig) error {
			return raceWithRival(ctx, r, func(ctx context.Context) error { return r.failToRefund(ctx, decline) }).Wait()
		}, "DEAD", text, ""},
		"the loser returns the error after the handler": {func(ctx context.Context, r *workflowRig) error {
			var failed error
			raceWithRival(ctx, r, func(context.Context) error {
				return withSaga(ctx, "order", func(ctx context.Context, _ *worker.Saga) error {
					failed = r.failToRefund(ctx, decline)
					return errors.Join(failed, awaitApproval(ctx))
				})
			})
			return worker.Await(ctx, func() bool { return failed != nil })
		}, "DEAD", text, ""},
		"the handler does not wait for the loser": {func(ctx context.Context, r *workflowRig) error {
			hasEnded := false
			raceWithRival(ctx, r, func(ctx context.Context) error {
				err := r.failToRefund(ctx, awaitApproval)
				hasEnded = true
				return err
			})
			return worker.Await(ctx, func() bool { return hasEnded })
		}, "DEAD", text, ""},
	})
}

func TestAHandlerCannotHideAFailedCompensation(t *testing.T) {
	endingWith := func(end func(context.Context, *workflowRig) error) workflowCase {
		return workflowCase{func(ctx context.Context, r *workflowRig) error {
			_ = withSaga(ctx, "pay", func(ctx context.Context, saga *worker.Saga) error {
				saga.OnFailure("refund", decline)
				return decline(ctx)
			})
			r.check(r.step(ctx, "apologize"))
			return end(ctx, r)
		}, "DEAD", `compensation "refund" failed`, "apologize"}
	}
	runWorkflowCases(t, map[string]workflowCase{
		"a success": endingWith(func(context.Context, *workflowRig) error { return nil }),
		"a restart": endingWith(func(ctx context.Context, _ *workflowRig) error {
			return worker.Restart(ctx, []byte("1"), "application/json")
		}),
		"another failure": endingWith(func(ctx context.Context, _ *workflowRig) error { return decline(ctx) }),
	})
}

// The replay runs "void" again. If the other branch got its result meanwhile, the replay would pass the
// cancellation before the saga "b" completes.
func TestAFailedCompensationKeepsItsPlaceInAReplay(t *testing.T) {
	r := newWorkflowRig(t)
	r.deploy(func(ctx context.Context, _ int) (int, error) {
		return 0, r.inSaga(ctx, "a", func(ctx context.Context) error {
			g, ctx := worker.NewGroup(ctx)
			var hasBranchBegun atomic.Bool
			g.Go(func() error {
				hasBranchBegun.Store(true)
				return runStep(ctx, "cancel", func(ctx context.Context) error {
					r.eventually("the mail", func() bool { return slices.Contains(r.recorded(), "mail") })
					_, _, err := r.master.Client().Cancel(ctx, worker.TaskOf(ctx).ID, "")
					return err
				})
			})
			_ = withSaga(ctx, "card", func(ctx context.Context, saga *worker.Saga) error {
				saga.OnFailure("void", func(ctx context.Context) error {
					r.eventually("the other branch", hasBranchBegun.Load)
					_, err := r.master.Client().Get(ctx, worker.TaskOf(ctx).ID) // takes longer than a replayed step
					return errors.Join(err, decline(ctx))
				})
				return decline(ctx)
			})
			return errors.Join(r.inSaga(ctx, "b", succeed), r.step(ctx, "mail"), g.Wait())
		})
	})
	r.wantEnd("DEAD", `compensation "void" failed`, "charge a, charge b, mail, refund a")
}

// refundOnceRepaired is a saga that fails. Its compensation fails with the result of refuse until isRepaired is set.
func (r *workflowRig) refundOnceRepaired(ctx context.Context, isRepaired *atomic.Bool, refuse func(context.Context) error) error {
	return withSaga(ctx, "card", func(ctx context.Context, saga *worker.Saga) error {
		saga.OnFailure("refund card", func(ctx context.Context) error {
			if !isRepaired.Load() {
				return refuse(ctx)
			}
			r.record("refund card")
			return nil
		})
		return runStep(ctx, "confirm", decline)
	})
}

func (r *workflowRig) retry() {
	r.Helper()
	_, err := r.master.Client().Retry(r.Context(), r.id)
	r.must(err)
}

func TestALateCompensationDoesNotAdvanceTheReplay(t *testing.T) {
	refuseWithStepError := func(context.Context) error { return worker.Permanent(&worker.StepError{Step: "bank", Text: "closed"}) }
	byStep := func(ctx context.Context, name string) error { return runStep(ctx, name, succeed) }
	byChild := func(ctx context.Context, name string) error { return callChild(ctx, name, "") }
	for name, c := range map[string]struct {
		refuse  func(context.Context) error
		work    func(context.Context, string) error
		isAlive bool
	}{
		"in a dead task":                     {decline, byStep, false},
		"in a waiting task":                  {decline, byStep, true},
		"before child tasks":                 {decline, byChild, true},
		"in a dead task with a StepError":    {refuseWithStepError, byStep, false},
		"in a waiting task with a StepError": {refuseWithStepError, byStep, true},
	} {
		t.Run(name, func(t *testing.T) {
			r := newWorkflowRig(t)
			var isRepaired atomic.Bool
			r.deploy(func(ctx context.Context, _ int) (int, error) {
				return 0, r.inSaga(ctx, "a", func(ctx context.Context) error {
					return withSaga(ctx, "order", func(ctx context.Context, order *worker.Saga) error {
						_ = r.refundOnceRepaired(ctx, &isRepaired, c.refuse)
						if err := withSaga(ctx, "invoice", func(ctx context.Context, saga *worker.Saga) error {
							saga.OnFailure("void invoice", r.effect("void invoice"))
							return c.work(ctx, "send invoice")
						}); err != nil {
							return err
						}
						order.OnFailure("credit", r.effect("credit"))
						r.check(c.work(ctx, "ship"))
						// The outage causes a further replay, whose history has the late compensation.
						order.OnFailure("unship", r.effectAtSecondTry("unship"))
						if c.isAlive {
							return awaitApproval(ctx)
						}
						return errDeclined
					})
				})
			})
			if c.isAlive {
				r.awaitWait("approve")
			} else {
				r.wantEnd("DEAD", "declined", "charge a")
			}
			isRepaired.Store(true)
			r.cancel()
			r.wantEnd("CANCELLED", "", "charge a, refund card, outage, unship, credit, refund a")
		})
	}
}

func TestALateCompensationDoesNotUndoASagaThatHadEnded(t *testing.T) {
	r := newWorkflowRig(t)
	var isRepaired atomic.Bool
	r.deploy(func(ctx context.Context, _ int) (int, error) {
		return 0, withSaga(ctx, "order", func(ctx context.Context, order *worker.Saga) error {
			_ = r.refundOnceRepaired(ctx, &isRepaired, decline)
			if err := r.inSaga(ctx, "b", succeed); err != nil {
				return err
			}
			order.OnFailure("undo b", r.effect("undo b"))
			r.check(r.step(ctx, "ship"))
			order.OnFailure("unship", r.effect("unship"))
			return nil
		})
	})
	r.wantEnd("DEAD", `compensation "refund card" failed`, "charge b, ship")
	isRepaired.Store(true)
	r.cancel()
	r.wantEnd("CANCELLED", "", "charge b, ship, refund card, unship, undo b")
}

func TestARetryRepeatsTheFailedStepInsideACompensation(t *testing.T) {
	r := newWorkflowRig(t)
	var isRepaired atomic.Bool
	r.deploy(func(ctx context.Context, _ int) (int, error) {
		return 0, withSaga(ctx, "order", func(ctx context.Context, saga *worker.Saga) error {
			saga.OnFailure("refund", func(ctx context.Context) error {
				_, err := worker.StepWith(ctx, "bank", worker.StepPolicy{MaxAttempts: 1}, func(context.Context) (int, error) {
					if !isRepaired.Load() {
						return 0, errDeclined
					}
					return r.record("refund"), nil
				})
				if err != nil {
					return worker.Permanent(errors.New("the bank has refused"))
				}
				return nil
			})
			return decline(ctx)
		})
	})
	r.wantEnd("DEAD", "the bank has refused", "")
	isRepaired.Store(true)
	r.retry()
	r.wantEnd("DEAD", "declined", "refund")
}

func TestTheErrorOfASagaOmitsACompensationThatHasSucceededSince(t *testing.T) {
	r := newWorkflowRig(t)
	var isRepaired atomic.Bool
	r.deploy(func(ctx context.Context, _ int) (int, error) {
		return 0, r.inSaga(ctx, "a", func(ctx context.Context) error { return r.refundOnceRepaired(ctx, &isRepaired, decline) })
	})
	wantMentions := func(want int, effects string) {
		r.wantEnd("DEAD", `step "confirm" failed`, effects)
		if text := r.history().Task.GetError(); strings.Count(text, `compensation "refund card" failed`) != want {
			t.Errorf("the error is %q, want %d mentions of the compensation", text, want)
		}
	}
	wantMentions(1, "charge a, refund a")
	r.retry()
	wantMentions(1, "charge a, refund a")
	isRepaired.Store(true)
	r.retry()
	wantMentions(0, "charge a, refund a, refund card")
}

// callBank runs a step with a policy, whose tries fail until isRepaired is set.
func (r *workflowRig) callBank(ctx context.Context, name string, isRepaired *atomic.Bool) error {
	_, err := worker.StepWith(ctx, name, worker.StepPolicy{MaxAttempts: 2, BackoffBase: time.Millisecond}, func(context.Context) (int, error) {
		if !isRepaired.Load() {
			return 0, errDeclined
		}
		return r.record(name), nil
	})
	return err
}

func TestARetryRepeatsCompensationsThatOthersHaveFollowed(t *testing.T) {
	type compensate func(ctx context.Context, call func(context.Context, string) error) error
	for name, c := range map[string]struct {
		compensate compensate
		effects    string
	}{
		"a step with a policy": {func(ctx context.Context, call func(context.Context, string) error) error {
			return call(ctx, "bank")
		}, "bank"},
		"a fallback": {func(ctx context.Context, call func(context.Context, string) error) error {
			if call(ctx, "bank") != nil {
				return call(ctx, "cheque")
			}
			return nil
		}, "bank"},
		"an alert": {func(ctx context.Context, call func(context.Context, string) error) error {
			if err := call(ctx, "bank"); err != nil {
				return cmp.Or(runStep(ctx, "alert", succeed), fmt.Errorf("refund: %w", err))
			}
			return nil
		}, "bank"},
		"a step after a fallback": {func(ctx context.Context, call func(context.Context, string) error) error {
			if call(ctx, "bank") != nil {
				return cmp.Or(runStep(ctx, "voucher", succeed), call(ctx, "mail"))
			}
			return nil
		}, "mail"},
		"a policy inside a policy": {func(ctx context.Context, call func(context.Context, string) error) error {
			_, err := worker.StepWith(ctx, "branch", worker.StepPolicy{}, func(ctx context.Context) (any, error) { return nil, call(ctx, "bank") })
			return err
		}, "bank"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newWorkflowRig(t)
			var isRepaired atomic.Bool
			call := func(ctx context.Context, name string) error { return r.callBank(ctx, name, &isRepaired) }
			r.deploy(func(ctx context.Context, _ int) (int, error) {
				return 0, withSaga(ctx, "order", func(ctx context.Context, saga *worker.Saga) error {
					saga.OnFailure("release", r.effect("release"))
					saga.OnFailure("return", func(ctx context.Context) error { return call(ctx, "courier") })
					saga.OnFailure("refund", func(ctx context.Context) error { return c.compensate(ctx, call) })
					return decline(ctx)
				})
			})
			r.wantEnd("DEAD", "declined\nthat work is not undone", "release")
			if text := r.history().Task.GetError(); !strings.HasPrefix(text, "compensation ") || strings.Count(text, `compensation "refund" failed`) != 1 {
				t.Errorf("got the error %q, want the failed compensations first, and each once", text)
			}
			isRepaired.Store(true)
			r.retry()
			r.wantEnd("DEAD", "declined", "release, "+c.effects+", courier")
		})
	}
}

func TestARetryKeepsAFailureThatAFallbackMayHaveReplaced(t *testing.T) {
	for name, c := range map[string]struct {
		hasPolicy              bool
		from                   string
		failure, before, after string
	}{
		"a plain retry":           {true, "", `their fallback: "bank"`, "voucher, release", "voucher, release"},
		"a retry from that step":  {true, "bank", `their fallback: "bank"`, "voucher, release", "voucher, release, bank"},
		"a step without a policy": {false, "", `step "voucher" cannot follow it`, "release", "release, bank"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newWorkflowRig(t)
			var isRepaired atomic.Bool
			refund := func(ctx context.Context) error {
				switch {
				case c.hasPolicy:
					return r.callBank(ctx, "bank", &isRepaired)
				case isRepaired.Load():
					return runStep(ctx, "bank", r.effect("bank"))
				}
				return runStep(ctx, "bank", decline)
			}
			r.deploy(func(ctx context.Context, _ int) (int, error) {
				return 0, withSaga(ctx, "order", func(ctx context.Context, saga *worker.Saga) error {
					saga.OnFailure("release", r.effect("release"))
					saga.OnFailure("refund", func(ctx context.Context) error {
						if refund(ctx) == nil {
							return nil
						}
						if err := r.step(ctx, "voucher"); err != nil || isRepaired.Load() {
							return err
						}
						return worker.Permanent(errors.New("no receipt"))
					})
					return decline(ctx)
				})
			})
			r.wantEnd("DEAD", c.failure, c.before)
			isRepaired.Store(true)
			_, err := r.master.Client().RetryWith(r.Context(), r.id, client.RetryOptions{FromStep: c.from})
			r.must(err)
			r.wantEnd("DEAD", "declined", c.after)
			if text := r.history().Task.GetError(); strings.Contains(text, "compensation") {
				t.Errorf("the error still names a compensation: %s", text)
			}
		})
	}
}

func TestAnOuterSagaDoesNotRecordTheErrorOfAStepInsideACompensation(t *testing.T) {
	r := newWorkflowRig(t)
	var isRepaired atomic.Bool
	r.deploy(func(ctx context.Context, _ int) (int, error) {
		return 0, r.inSaga(ctx, "a", func(ctx context.Context) error {
			return r.refundOnceRepaired(ctx, new(atomic.Bool), func(ctx context.Context) error {
				if isRepaired.Load() {
					return runStep(ctx, "bank", r.effect("bank"))
				}
				return runStep(ctx, "bank", decline)
			})
		})
	})
	r.wantEnd("DEAD", `compensation "refund card" failed`, "charge a, refund a")
	isRepaired.Store(true)
	r.retry()
	r.wantEnd("DEAD", "declined", "charge a, refund a, bank")
}

// The late step "bank" is recorded after the cancellation. If a replay got that far with it, the saga "b" would
// count as open, and be undone twice.
func TestTheLateStepOfACompensationDoesNotAdvanceTheReplayOfBranches(t *testing.T) {
	r := newWorkflowRig(t)
	var isRepaired atomic.Bool
	r.deploy(func(ctx context.Context, _ int) (int, error) {
		return 0, withSaga(ctx, "order", func(ctx context.Context, order *worker.Saga) error {
			order.OnFailure("release", func(ctx context.Context) error {
				if isRepaired.Load() {
					return r.effectAtSecondTry("release")(ctx) // the outage causes a further replay
				}
				return decline(ctx)
			})
			g, ctx := worker.NewGroup(ctx)
			g.Go(func() error { return waitSignal(ctx, "other", 0) })
			_ = r.refundOnceRepaired(ctx, new(atomic.Bool), func(ctx context.Context) error { return r.callBank(ctx, "bank", &isRepaired) })
			if err := r.inSaga(ctx, "b", func(ctx context.Context) error { return nap(ctx, "nap") }); err != nil {
				return err
			}
			order.OnFailure("undo b", r.effect("undo b"))
			return awaitApproval(ctx)
		})
	})
	r.awaitWait("approve")
	r.cancel()
	r.wantEnd("DEAD", `compensation "refund card" failed`, "charge b, undo b")
	isRepaired.Store(true)
	r.retry()
	r.wantEnd("CANCELLED", "", "charge b, undo b, bank, outage, release")
}

func TestACancellationDoesNotHideAFailedCompensation(t *testing.T) {
	r := newWorkflowRig(t)
	var isRepaired atomic.Bool
	r.deploy(func(ctx context.Context, _ int) (int, error) {
		_ = r.refundOnceRepaired(ctx, &isRepaired, decline)
		return 0, awaitApproval(ctx)
	})
	r.awaitWait("approve")
	r.cancel()
	r.wantEnd("DEAD", `compensation "refund card" failed`, "")
	isRepaired.Store(true)
	r.retry()
	r.wantEnd("CANCELLED", "", "refund card")
}

func TestASagaInsideAStepStopsItsTaskUntilTheCodeIsCorrected(t *testing.T) {
	r := newWorkflowRig(t)
	var isCorrected atomic.Bool
	book := func(ctx context.Context) error {
		_ = withSaga(ctx, "hotel", func(ctx context.Context, _ *worker.Saga) error { return r.step(ctx, "reserve") })
		return nil
	}
	r.deploy(func(ctx context.Context, _ int) (int, error) {
		return 0, withSaga(ctx, "trip", func(ctx context.Context, saga *worker.Saga) error {
			if err := r.step(ctx, "charge"); err != nil {
				return err
			}
			saga.OnFailure("refund", r.effect("refund"))
			if isCorrected.Load() {
				return book(ctx)
			}
			return runStep(ctx, "outer", func(ctx context.Context) error {
				_ = runStep(ctx, "book", book)
				return nil
			})
		})
	})
	r.wantEnd("DEAD", `a saga starts inside step "book"`, "charge")
	r.retry()
	r.wantEnd("DEAD", `a saga starts inside step "book"`, "charge")
	isCorrected.Store(true)
	r.retry()
	r.wantEnd("SUCCEEDED", "", "charge, reserve")
}
