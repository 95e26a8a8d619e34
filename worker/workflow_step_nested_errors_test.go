package worker_test

import (
	"context"
	"errors"
	"testing"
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
