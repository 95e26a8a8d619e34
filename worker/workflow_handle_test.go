package worker_test

import (
	"context"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/worker"
)

// A worker that has the wrong registration must neither run a step nor kill a workflow that has begun.
func TestAStepUnderHandleLeavesItsTaskToAnotherWorker(t *testing.T) {
	r := newWorkflowRig(t)
	handler := func(ctx context.Context, _ int) (int, error) {
		_ = r.step(ctx, "charge")
		_ = waitSignal(ctx, "approve", 0)
		_ = r.step(ctx, "ship")
		return 0, nil
	}
	r.deploy(handler)
	r.awaitWait("approve")

	r.usesHandle = true
	r.deploy(handler)
	r.must(r.master.Client().Signal(r.Context(), r.id, "approve", 1))
	r.eventually("the release", func() bool {
		ended := r.history().Task.GetEnded()
		return strings.Contains(ended[len(ended)-1].GetError(), "task.Workflow instead of task.Handle")
	})

	r.usesHandle = false
	r.deploy(handler)
	r.wantEnd("SUCCEEDED", "", "charge, ship")
}

func TestAPlainHandlerCanPublish(t *testing.T) {
	r := newWorkflowRig(t)
	r.usesHandle = true
	r.deploy(func(ctx context.Context, _ int) (int, error) { return 0, worker.Publish(ctx, "status", "done") })
	r.wantEnd("SUCCEEDED", "", "")
}

func TestMiddlewareWaitsAndGoesOnOnlyFromRecordedErrors(t *testing.T) {
	r := newWorkflowRig(t)
	r.usesHandle = true
	r.config.Middleware = []worker.Middleware{func(next worker.Handler) worker.Handler {
		return func(ctx context.Context, t *worker.Task) (worker.Result, error) {
			if err := nap(ctx, "nap"); err != nil {
				return worker.Result{}, err
			}
			if runStep(ctx, "card", func(context.Context) error { return errDeclined }) != nil {
				_ = r.step(ctx, "invoice")
			}
			return next(ctx, t)
		}
	}}
	r.deploy(func(context.Context, int) (int, error) { return 0, nil })
	r.wantEnd("DEAD", `step "card" has failed, and a retry would run it again, so step "invoice" cannot follow it`, "")
}
