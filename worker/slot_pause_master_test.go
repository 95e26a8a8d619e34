package worker_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

// If a task's only worker is briefly unwell, the task runs there after the pause, although it has
// only one attempt.
func TestTaskSucceedsAfterUnwellWorkerRecovers(t *testing.T) {
	m := tasktest.Start(t)
	var calls atomic.Int32
	m.Work(worker.Config{Slots: 1, Default: func(context.Context, *worker.Task) (worker.Result, error) {
		if calls.Add(1) == 1 {
			return worker.Result{}, worker.Unwell(errors.New("no memory"))
		}
		return worker.Result{}, nil
	}})
	r, err := m.Client().Submit(t.Context(), client.Task{Queue: "default", MaxAttempts: 1})
	if err != nil {
		t.Fatal(err)
	}
	got, err := m.Client().Wait(t.Context(), r.ID)
	if err != nil || got.GetState() != taskraftv1.TaskState_SUCCEEDED || calls.Load() != 2 {
		t.Fatalf("after %d calls: %v, %v", calls.Load(), got, err)
	}
}
