package worker_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

// An outage uses no try of a step and no attempt of its task, unless the error is also permanent.
func TestOutageIsNoFailedTry(t *testing.T) {
	outage := worker.Outage(errors.New("the database is down"))
	for _, tt := range []struct {
		name  string
		err   error
		want  taskraftv1.TaskState
		calls int32
	}{
		{"wrapped", fmt.Errorf("book: %w", outage), taskraftv1.TaskState_SUCCEEDED, 2},
		{"permanent", worker.Permanent(outage), taskraftv1.TaskState_DEAD, 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			m := tasktest.Start(t)
			var calls atomic.Int32
			book := func(context.Context) (int, error) {
				if calls.Add(1) == 1 {
					return 0, tt.err
				}
				return 0, nil
			}
			handler := func(ctx context.Context, _ *worker.Task) (worker.Result, error) {
				_, err := worker.StepWith(ctx, "book", worker.StepPolicy{MaxAttempts: 1}, book)
				return worker.Result{}, err
			}
			m.Work(worker.Config{Slots: 1, Default: worker.Workflow(handler)})
			receipt, err := m.Client().Submit(t.Context(), client.Task{MaxAttempts: 1})
			if err != nil {
				t.Fatal(err)
			}
			got, err := m.Client().Wait(t.Context(), receipt.ID)
			if err != nil || got.GetState() != tt.want || calls.Load() != tt.calls {
				t.Errorf("got %v, %v after %d calls, want %v after %d",
					got.GetState(), err, calls.Load(), tt.want, tt.calls)
			}
		})
	}
}
