package client_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

// A pipeline whose first task is DEAD continues after a retry, and its batch succeeds. Its queue
// can then be deleted.
func TestRetryResumesDependentsOfDeadTask(t *testing.T) {
	m := tasktest.Start(t)
	c, ctx := m.Client(), testContext(t)
	var repaired atomic.Bool
	m.Work(worker.Config{Queues: []worker.Queue{{Name: "steps"}}, Default: func(context.Context, *worker.Task) (worker.Result, error) {
		if !repaired.Load() {
			return worker.Result{}, errors.New("down")
		}
		return worker.Result{}, nil
	}})
	r, err := c.SubmitBatch(ctx, client.Batch{Tasks: []client.Task{
		{Queue: "steps", MaxAttempts: 1}, {Queue: "steps", AfterItems: []uint32{0}}, {Queue: "steps", AfterItems: []uint32{1}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	if b, err := c.WaitBatch(ctx, r.ID); err != nil || b.GetDead() != 1 || b.GetCancelled() != 2 {
		t.Fatalf("the batch ended as %v, %v", b, err)
	}
	repaired.Store(true)
	if n, err := c.RetryDeadWith(ctx, client.DeadFilter{Queue: "steps"}, client.RetryOptions{Dependents: true}); err != nil || n != 1 {
		t.Errorf("retried %d, %v", n, err)
	}
	if last, err := c.Wait(ctx, r.First+2); err != nil || last.GetState() != taskraftv1.TaskState_SUCCEEDED {
		t.Errorf("the last step is %v, %v", last, err)
	}
	if b, err := c.WaitBatch(ctx, r.ID); err != nil || b.GetSucceeded() != 3 {
		t.Errorf("the batch ended as %v, %v", b, err)
	}
	if _, err := c.DeleteQueue(ctx, "steps", false); !hasReason(err, reason.QueueInUse) {
		t.Errorf("delete a queue with records: %v", err)
	}
	if n, err := c.DeleteQueue(ctx, "steps", true); err != nil || n != 3 {
		t.Errorf("deleted with %d records, %v", n, err)
	}
}

func TestSubmitEmptyBatch(t *testing.T) {
	m := tasktest.Start(t)
	c, ctx := m.Client(), testContext(t)
	r, err := c.SubmitBatch(ctx, client.Batch{Name: "none"})
	if err != nil || r.Total != 0 || r.First != 0 {
		t.Fatalf("got %+v, %v", r, err)
	}
	if b, err := c.WaitBatch(ctx, r.ID); err != nil || b.GetState() != taskraftv1.BatchState_BATCH_FINISHED {
		t.Errorf("got %v, %v", b, err)
	}
}

func hasReason(err error, want string) bool {
	e, ok := errors.AsType[*client.Error](err)
	return ok && e.Reason == want
}
