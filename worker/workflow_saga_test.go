package worker_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

// The compensations run even if the saga's context is cancelled and its error is discarded, as a
// group does when another branch fails first.
func TestSagaFinishesItsCompensations(t *testing.T) {
	m := tasktest.Start(t)
	soldOut := errors.New("sold out")
	var tries, refunds atomic.Int32
	trip := task.Define[string, string]("trip")
	m.Work(worker.Config{Handlers: task.Handlers(task.Workflow(trip, func(ctx context.Context, _ string) (string, error) {
		ctx, cancel := context.WithCancel(ctx)
		ctx, saga := worker.NewSaga(ctx, "trip")
		saga.OnFailure("refund", func(ctx context.Context) error {
			if tries.Add(1) == 1 {
				return worker.RetryAfter(errors.New("the bank is down"), time.Millisecond)
			}
			refunds.Add(1)
			return ctx.Err()
		})
		_, err := worker.Step(ctx, "book", func(context.Context) (int, error) { return 0, worker.Permanent(soldOut) })
		cancel()
		_ = saga.Finish(err)
		return "no trip", nil
	}))})
	if _, err := trip.Run(t.Context(), m.Client(), "lisbon"); err != nil || refunds.Load() != 1 {
		t.Errorf("got %v after %d refunds, want one", err, refunds.Load())
	}
}
