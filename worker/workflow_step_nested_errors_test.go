package worker_test

import (
	"context"
	"errors"
	"testing"

	"github.com/taskraft/taskraft/worker"
)

func TestNoNestedStepFollowsAnUnrecordedError(t *testing.T) {
	inStep := func(state, text, effects string, do func(context.Context, *workflowRig) error) workflowCase {
		return workflowCase{func(ctx context.Context, r *workflowRig) error {
			return runStep(ctx, "pay", func(ctx context.Context) error { return do(ctx, r) })
		}, state, text, effects}
	}
	const refusal = `step "invoice" cannot follow it`
	runWorkflowCases(t, map[string]workflowCase{
		"a fallback": inStep("DEAD", refusal, "", func(ctx context.Context, r *workflowRig) error {
			_ = runStep(ctx, "card", decline)
			return r.step(ctx, "invoice")
		}),
		"a fallback whose error is dropped": inStep("DEAD", refusal, "", func(ctx context.Context, r *workflowRig) error {
			_ = runStep(ctx, "card", decline)
			_ = r.step(ctx, "invoice")
			return nil
		}),
		"a result without another step": inStep("SUCCEEDED", "", "", func(ctx context.Context, _ *workflowRig) error {
			_ = runStep(ctx, "card", decline)
			return nil
		}),
		"the same step again": inStep("SUCCEEDED", "", "card, invoice", func(ctx context.Context, r *workflowRig) error {
			_ = runStep(ctx, "card", func(context.Context) error { return errDeclined })
			return errors.Join(r.step(ctx, "card"), r.step(ctx, "invoice"))
		}),
	})
}

func TestALaterTryOfAStepReplaysItsNestedSteps(t *testing.T) {
	once := worker.StepPolicy{MaxAttempts: 1}
	runWorkflowCases(t, map[string]workflowCase{"after a fallback": {func(ctx context.Context, r *workflowRig) (err error) {
		for try := range 2 {
			_, err = worker.StepWith(ctx, "pay", once, func(ctx context.Context) (any, error) {
				if _, err := worker.StepWith(ctx, "card", once, func(context.Context) (int, error) {
					if try == 0 {
						return 0, errDeclined
					}
					return r.record("card"), nil
				}); err != nil {
					r.check(r.step(ctx, "voucher"))
				}
				if try == 0 {
					return nil, errDeclined
				}
				return nil, r.step(ctx, "mail")
			})
		}
		return err
	}, "SUCCEEDED", "", "voucher, mail"}})
}

func TestACompensationCannotBeAddedInsideAStep(t *testing.T) {
	runWorkflowCases(t, map[string]workflowCase{"before the effect": {func(ctx context.Context, r *workflowRig) error {
		return withSaga(ctx, "order", func(ctx context.Context, saga *worker.Saga) error {
			_ = runStep(ctx, "book", func(context.Context) error {
				saga.OnFailure("refund", r.effect("refund"))
				return nil
			})
			return r.step(ctx, "ship")
		})
	}, "DEAD", `compensation "refund" is added inside a step`, ""}})
}
