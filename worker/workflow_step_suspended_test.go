package worker_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/taskraft/taskraft/worker"
)

func TestAStepCannotTakeASuspensionForAFailure(t *testing.T) {
	for name, react := range map[string]func(context.Context, *workflowRig) error{
		"it ignores the error":  func(context.Context, *workflowRig) error { return nil },
		"it replaces the error": func(context.Context, *workflowRig) error { return worker.Permanent(errors.New("no payment")) },
		"it falls back": func(ctx context.Context, r *workflowRig) error {
			if ctx.Err() == nil {
				r.record("invoice")
			}
			return ctx.Err()
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newWorkflowRig(t)
			charge := r.effectAtSecondTry("charge")
			r.deploy(func(ctx context.Context, _ int) (int, error) {
				return 0, runStep(ctx, "pay", func(ctx context.Context) error {
					policy := worker.StepPolicy{BackoffBase: time.Millisecond}
					if _, err := worker.StepWith(ctx, "card", policy, func(ctx context.Context) (any, error) { return nil, charge(ctx) }); err != nil {
						return react(ctx, r)
					}
					return nil
				})
			})
			r.wantEnd("SUCCEEDED", "", "outage, charge")
		})
	}
}
