package worker_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/worker"
)

func decline(context.Context) error { return worker.Permanent(errDeclined) }

// withSaga calls block in a saga called name.
func withSaga(ctx context.Context, name string, block func(context.Context, *worker.Saga) error) error {
	ctx, saga := worker.NewSaga(ctx, name)
	return saga.Finish(block(ctx, saga))
}

// effect returns a step's function whose effect is name.
func (r *workflowRig) effect(name string) func(context.Context) error {
	return func(context.Context) error {
		r.record(name)
		return nil
	}
}

// effectAtSecondTry is like effect, but its first call has the effect "outage", and fails the attempt.
func (r *workflowRig) effectAtSecondTry(name string) func(context.Context) error {
	return func(context.Context) error {
		if !slices.Contains(r.recorded(), "outage") {
			r.record("outage")
			return errors.New("outage")
		}
		r.record(name)
		return nil
	}
}

// slowStep runs a step whose outcome comes from do, and is recorded after that of the step "rival".
func (r *workflowRig) slowStep(ctx context.Context, name string, do func(context.Context) error) error {
	return runStep(ctx, name, func(ctx context.Context) error {
		id := worker.TaskOf(ctx).ID
		r.eventually("the rival", func() bool {
			record, err := r.master.Client().Get(r.Context(), id)
			r.check(err)
			for _, step := range record.GetSteps() {
				if step.GetName() == "rival" {
					return true
				}
			}
			return false
		})
		return do(ctx)
	})
}

// paySlowly is a saga whose only step outlasts the step "rival".
func (r *workflowRig) paySlowly(ctx context.Context) error {
	return withSaga(ctx, "pay", func(ctx context.Context, saga *worker.Saga) error {
		if err := r.slowStep(ctx, "charge", r.effect("charge")); err != nil {
			return err
		}
		saga.OnFailure("refund", r.effect("refund"))
		return nil
	})
}

// failToRefund is a saga that ends with the error of block, and whose compensation outlasts the step
// "rival" and fails permanently.
func (r *workflowRig) failToRefund(ctx context.Context, block func(context.Context) error) error {
	return withSaga(ctx, "pay", func(ctx context.Context, saga *worker.Saga) error {
		saga.OnFailure("refund", func(ctx context.Context) error {
			return r.slowStep(ctx, "bank", func(context.Context) error { return worker.Permanent(errors.New("account closed")) })
		})
		return block(ctx)
	})
}

func succeed(context.Context) error { return nil }

// replayAfter makes the handler replay once it has got err, which must be permanent.
func replayAfter(ctx context.Context, err error) error {
	if !worker.IsPermanent(err) {
		return worker.Permanent(errors.Join(errors.New("the saga has not failed permanently"), err))
	}
	return nap(ctx, "replay")
}

func TestNestedSagas(t *testing.T) {
	lastStep := func(waitsForGroup bool) func(context.Context, *workflowRig) error {
		return func(ctx context.Context, r *workflowRig) error {
			return replayAfter(ctx, withSaga(ctx, "order", func(ctx context.Context, outer *worker.Saga) error {
				g, groupCtx := worker.NewGroup(ctx)
				g.Go(func() error {
					if err := r.paySlowly(groupCtx); err != nil {
						return err
					}
					outer.OnFailure("undo pay", r.effect("undo pay"))
					return nil
				})
				if !waitsForGroup {
					return runStep(ctx, "rival", decline)
				}
				g.Go(func() error { return runStep(groupCtx, "rival", decline) })
				return g.Wait()
			}))
		}
	}
	runWorkflowCases(t, map[string]workflowCase{
		"a completed saga stays completed in a replay": {func(ctx context.Context, r *workflowRig) error {
			return replayAfter(ctx, r.inSaga(ctx, "a", func(ctx context.Context) error {
				return errors.Join(r.inSaga(ctx, "b", succeed), runStep(ctx, "ship", decline))
			}))
		}, "SUCCEEDED", "", "charge a, charge b, refund a"},
		"an inner compensation is retried": {func(ctx context.Context, r *workflowRig) error {
			return replayAfter(ctx, r.inSaga(ctx, "a", func(ctx context.Context) error {
				return withSaga(ctx, "b", func(ctx context.Context, inner *worker.Saga) error {
					inner.OnFailure("refund b", r.effectAtSecondTry("refund b"))
					return runStep(ctx, "ship", decline)
				})
			}))
		}, "SUCCEEDED", "", "charge a, outage, refund b, refund a"},
		"an inner compensation outlasts the outer block": {func(ctx context.Context, r *workflowRig) error {
			err := r.inSaga(ctx, "a", func(ctx context.Context) error {
				g, _ := worker.NewGroup(ctx)
				g.Go(func() error {
					return withSaga(ctx, "b", func(ctx context.Context, inner *worker.Saga) error {
						inner.OnFailure("release b", r.effect("release b"))
						inner.OnFailure("refund b", func(ctx context.Context) error { return r.slowStep(ctx, "bank", r.effect("refund b")) })
						return decline(ctx)
					})
				})
				return runStep(ctx, "rival", decline)
			})
			if err != nil && strings.Contains(err.Error(), "compensation") {
				r.Errorf("no compensation has failed, but the error is %q", err)
			}
			return replayAfter(ctx, err)
		}, "SUCCEEDED", "", "charge a, refund b, release b, refund a"},
		"the handler continues after a failed compensation": {func(ctx context.Context, r *workflowRig) error {
			return replayAfter(ctx, withSaga(ctx, "order", func(ctx context.Context, outer *worker.Saga) error {
				err := withSaga(ctx, "card", func(ctx context.Context, inner *worker.Saga) error {
					inner.OnFailure("void", decline)
					return decline(ctx)
				})
				if !worker.IsPermanent(err) {
					return err
				}
				r.check(r.step(ctx, "invoice"))
				outer.OnFailure("credit", r.effectAtSecondTry("credit"))
				return runStep(ctx, "ship", decline)
			}))
		}, "DEAD", `compensation "void" failed`, "invoice, outage, credit"},
		"a last step outlasts a failed group":  {lastStep(true), "SUCCEEDED", "", "charge, refund"},
		"a last step outlasts the outer block": {lastStep(false), "SUCCEEDED", "", "charge, refund"},
		"a branch's step outlasts the block": {func(ctx context.Context, r *workflowRig) error {
			return replayAfter(ctx, withSaga(ctx, "order", func(ctx context.Context, saga *worker.Saga) error {
				g, _ := worker.NewGroup(ctx)
				g.Go(func() error {
					r.check(r.slowStep(ctx, "charge", r.effect("charge")))
					saga.OnFailure("refund", r.effect("refund"))
					return nil
				})
				return runStep(ctx, "rival", decline)
			}))
		}, "SUCCEEDED", "", "charge, refund"},
		"a saga stays open inside a completed one": {func(ctx context.Context, r *workflowRig) error {
			return replayAfter(ctx, r.inSaga(ctx, "a", func(ctx context.Context) error {
				r.check(r.inSaga(ctx, "b", func(ctx context.Context) error {
					_ = r.inSaga(ctx, "c", func(context.Context) error { return errDeclined })
					return nil
				}))
				return decline(ctx)
			}))
		}, "SUCCEEDED", "", "charge a, charge b, charge c, refund c, refund a"},
		"two failed sagas wait side by side": {func(ctx context.Context, r *workflowRig) error {
			g, _ := worker.NewGroup(ctx)
			g.Go(func() error {
				return withSaga(ctx, "a", func(ctx context.Context, saga *worker.Saga) error {
					saga.OnFailure("release", succeed)
					return decline(ctx)
				})
			})
			g.Go(func() error {
				return withSaga(ctx, "b", func(ctx context.Context, saga *worker.Saga) error {
					r.check(callChild(ctx, "charge", ""))
					saga.OnFailure("refund", r.effectAtSecondTry("refund"))
					return decline(ctx)
				})
			})
			return replayAfter(ctx, g.Wait())
		}, "SUCCEEDED", "", "outage, refund"},
	})
}

func TestACancelledSagaLeavesACompletedInnerSaga(t *testing.T) {
	r := newWorkflowRig(t)
	r.deploy(func(ctx context.Context, _ int) (int, error) {
		return 0, r.inSaga(ctx, "a", func(ctx context.Context) error {
			return errors.Join(r.inSaga(ctx, "b", succeed), awaitApproval(ctx))
		})
	})
	r.awaitWait("approve")
	r.cancel()
	r.wantEnd("CANCELLED", "", "charge a, charge b, refund a")
}

// raceWithRival runs loser in a branch, and cancels its context after the step "rival". It returns the
// group of that branch.
func raceWithRival(ctx context.Context, r *workflowRig, loser func(context.Context) error) *worker.Group {
	racing, cancel := context.WithCancel(ctx)
	defer cancel()
	g, _ := worker.NewGroup(ctx)
	g.Go(func() error { return loser(racing) })
	r.check(runStep(ctx, "rival", succeed))
	return g
}

func TestARunningStepDoesNotDecideWhetherASagaLoses(t *testing.T) {
	runWorkflowCases(t, map[string]workflowCase{
		"the loser's last step": {func(ctx context.Context, r *workflowRig) error {
			if err := raceWithRival(ctx, r, r.paySlowly).Wait(); !errors.Is(err, context.Canceled) {
				r.Errorf("the loser has returned %v, want context.Canceled", err)
			}
			return nap(ctx, "replay")
		}, "SUCCEEDED", "", "charge, refund"},
		"a branch that the loser has started": {func(ctx context.Context, r *workflowRig) error {
			_ = raceWithRival(ctx, r, func(ctx context.Context) error {
				g, ctx := worker.NewGroup(ctx)
				g.Go(func() error { return r.paySlowly(ctx) })
				return g.Wait()
			}).Wait()
			return nap(ctx, "replay")
		}, "SUCCEEDED", "", "charge, refund"},
		"a branch that the cancellation does not reach": {func(ctx context.Context, r *workflowRig) error {
			g, _ := worker.NewGroup(ctx)
			_ = raceWithRival(ctx, r, func(racing context.Context) error {
				g.Go(func() error { return r.paySlowly(ctx) })
				return awaitApproval(racing)
			}).Wait()
			return errors.Join(g.Wait(), nap(ctx, "replay"))
		}, "SUCCEEDED", "", "charge"},
		"the winner cancels inside its saga": {func(ctx context.Context, r *workflowRig) error {
			racing, cancel := context.WithCancel(ctx)
			defer cancel()
			return r.inSaga(racing, "a", func(ctx context.Context) error {
				cancel()
				return r.step(ctx, "ship")
			})
		}, "SUCCEEDED", "", "charge a, ship"},
	})
}

func TestACancellationDoesNotCompleteASagaThatTheHandlerHasLeftBehind(t *testing.T) {
	r := newWorkflowRig(t)
	r.deploy(func(ctx context.Context, _ int) (int, error) {
		raceWithRival(ctx, r, func(context.Context) error {
			return withSaga(ctx, "order", func(ctx context.Context, outer *worker.Saga) error {
				outer.OnFailure("release", func(ctx context.Context) error {
					_, _, err := r.master.Client().Cancel(context.WithoutCancel(ctx), worker.TaskOf(ctx).ID, "")
					return err
				})
				if err := r.paySlowly(ctx); err != nil {
					return err
				}
				outer.OnFailure("undo pay", r.effect("undo pay"))
				return nil
			})
		})
		return 0, nil
	})
	r.wantEnd("CANCELLED", "", "charge, refund")
}

func TestTheLoserOfARaceReturnsFromItsSagaInACancelledTask(t *testing.T) {
	// chargeAndCancel cancels the task once the winner has completed.
	chargeAndCancel := func(ctx context.Context, r *workflowRig, saga *worker.Saga, outcome error) error {
		err := r.slowStep(ctx, "charge b", func(ctx context.Context) error {
			_, _, err := r.master.Client().Cancel(ctx, worker.TaskOf(ctx).ID, "")
			return errors.Join(err, outcome)
		})
		if err == nil {
			saga.OnFailure("refund b", r.effect("refund b"))
		}
		return err
	}
	race := func(loser func(context.Context, *workflowRig, *worker.Saga) error, effects string) workflowCase {
		return workflowCase{func(ctx context.Context, r *workflowRig) error {
			return withSaga(ctx, "order", func(ctx context.Context, order *worker.Saga) error {
				order.OnFailure("release", r.effect("release"))
				g := raceWithRival(ctx, r, func(ctx context.Context) error {
					return withSaga(ctx, "b", func(ctx context.Context, saga *worker.Saga) error { return loser(ctx, r, saga) })
				})
				if err := g.Wait(); !errors.Is(err, context.Canceled) {
					return err
				}
				// The outage causes a further replay.
				order.OnFailure("undo rival", r.effectAtSecondTry("undo rival"))
				return r.step(ctx, "ship")
			})
		}, "CANCELLED", "", effects}
	}
	runWorkflowCases(t, map[string]workflowCase{
		"before another step": race(func(ctx context.Context, r *workflowRig, saga *worker.Saga) error {
			return errors.Join(chargeAndCancel(ctx, r, saga, nil), r.step(ctx, "confirm b"))
		}, "refund b, outage, undo rival, release"),
		"before a wait": race(func(ctx context.Context, r *workflowRig, saga *worker.Saga) error {
			return errors.Join(chargeAndCancel(ctx, r, saga, nil), awaitApproval(ctx))
		}, "refund b, outage, undo rival, release"),
		"in its last step": race(func(ctx context.Context, r *workflowRig, saga *worker.Saga) error {
			return chargeAndCancel(ctx, r, saga, nil)
		}, "refund b, outage, undo rival, release"),
		"in a step that has no outcome": race(func(ctx context.Context, r *workflowRig, saga *worker.Saga) error {
			return chargeAndCancel(ctx, r, saga, errDeclined)
		}, "outage, undo rival, release"),
	})
}
