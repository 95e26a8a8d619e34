package tasktest_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

func wantReason(t *testing.T, err error, want string) {
	t.Helper()
	if e, ok := errors.AsType[*client.Error](err); !ok || e.Reason != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

func TestLargeResultsAreAcceptedWhenBlobsAreFull(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	m := tasktest.Start(t)
	c, ctx := m.Client(), t.Context()
	_, err := c.SetBlobBytes(ctx, 32<<20)
	noError(t, err)
	_, err = c.SubmitBatch(ctx, client.Batch{Tasks: []client.Task{{Payload: patternBytes(maxLargeBytes)}, {Payload: patternBytes(maxLargeBytes - 1)}, {Payload: patternBytes(minLargeBytes)}}})
	wantReason(t, err, reason.BlobsFull)
	if usage, err := c.Blobs(ctx); err != nil || usage.GetUsed() != 0 {
		t.Errorf("a batch that can never fit has left %v, %v", usage, err)
	}
	_, err = c.SubmitMany(ctx, []client.Task{{Queue: "idle", Payload: patternBytes(maxLargeBytes)}, {Queue: "idle", Payload: patternBytes(maxLargeBytes - 1)}})
	noError(t, err)
	_, err = c.Submit(ctx, client.Task{Queue: "idle", Payload: patternBytes(minLargeBytes)})
	wantReason(t, err, reason.BlobsFull)

	const size = 9 << 20 // two such results exceed the queue's quota and its reserve
	m.Work(worker.Config{TTL: time.Minute, Default: func(_ context.Context, t *worker.Task) (worker.Result, error) {
		return worker.Result{Data: patternBytes(size + len(t.Payload))}, nil
	}})
	for i := range 3 {
		done, err := c.SubmitAsync(ctx, client.Task{MaxAttempts: 1, Payload: make([]byte, i)}).Result()
		wantValue(t, "result", done.GetResult(), patternBytes(size+i), err)
	}
}

func TestRemovedLargeResultIsAnError(t *testing.T) {
	c, ctx := tasktest.Start(t).Client(), t.Context()
	r, err := c.Submit(ctx, client.Task{})
	noError(t, err)
	record, err := c.Load(ctx, &taskraftv1.Task{Id: r.ID, State: taskraftv1.TaskState_SUCCEEDED, ResultBlob: blobref.Of(patternBytes(minLargeBytes))})
	noError(t, err)
	_, err = c.LoadResult(ctx, record)
	wantReason(t, err, reason.BlobGone)
	if out, err := task.Define[string, string]("any").Result(record); err == nil {
		t.Errorf("got %q, want an error", out)
	}
}
