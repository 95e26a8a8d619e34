package client

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"iter"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/internal/calls/handlerinfo"
	"github.com/taskraft/taskraft/internal/calls/tracing"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxChunkBytes is the size at which a batch is split into another stream message. It is well below
// the masters' message limit of 1 MiB.
const maxChunkBytes = 512 << 10

// Batch is a group of tasks that are submitted atomically and whose progress is tracked together.
type Batch struct {
	Name string // a display name
	// Tasks holds at most 100,000 tasks, none of which may have a RequestID. An empty batch
	// succeeds immediately.
	Tasks []Task

	// FollowUp and OnSuccess are callbacks. They are submitted once, in the same log entry in which
	// the last task finishes. OnSuccess is submitted only if all tasks SUCCEEDED. The restrictions
	// of Task.OnSuccess apply.
	FollowUp, OnSuccess []Task

	// RequestID is an idempotency key, like Task.RequestID. If it is empty, SubmitBatch generates
	// one for its own retries.
	RequestID string

	// KeepResults keeps the records and results of the tasks while the batch is unfinished, and for
	// this long afterwards, whatever the retention limits of their queues. Set it if you collect the
	// results. It is at most 30 days.
	KeepResults time.Duration
}

// BatchReceipt confirms that all tasks of a batch are stored durably on a quorum. Their ids are
// First to First+Total−1, in the order of the tasks. First is 0 for an empty batch.
type BatchReceipt struct {
	ID       uint64
	First    uint64
	Total    uint64
	Existing bool   // true if an earlier batch has the same RequestID
	Index    uint64 // the log index; see WithMinIndex
	Cluster  string // see Receipt.Cluster
}

// SubmitBatch submits all tasks of a batch atomically, even across a failover. If it returns nil,
// all of them exist. Otherwise none exists, unless the error is [ErrUncertain].
func (c *Client) SubmitBatch(ctx context.Context, b Batch) (BatchReceipt, error) {
	const op = "submit batch"
	bad := checkText(nil, "batch.name", b.Name, "batch.request_id", b.RequestID)
	bad = append(bad, c.checkTasks(b.Tasks, "tasks")...)
	bad = append(bad, checkCallbacks("batch.follow_up", b.FollowUp)...)
	bad = append(bad, checkCallbacks("batch.on_success", b.OnSuccess)...)
	bad = append(bad, c.placement.checkCallbackQueues(b.FollowUp, "batch.follow_up")...)
	bad = append(bad, c.placement.checkCallbackQueues(b.OnSuccess, "batch.on_success")...)
	if bad != nil {
		return BatchReceipt{}, invalidArgument(op, bad...)
	}
	ctx = withRequiredLevel(ctx, b.featureLevel())
	tasks := toSpecs(b.Tasks)
	large, err := c.extractLargePayloads(ctx, op, "tasks[].payload", tasks...)
	if err == nil {
		err = c.uploadAll(ctx, op, large.uploads)
	}
	if err != nil {
		return BatchReceipt{}, err
	}
	ctx, span := c.startCallSpan(ctx)
	requests := b.splitRequests(tasks)
	resp, err := mutateWithBlobs(ctx, c, op, large, func(ctx context.Context, conn grpc.ClientConnInterface, _ *taskraftv1.Call) (*taskraftv1.SubmitBatchResponse, error) {
		return sendBatch(ctx, conn, requests)
	})
	if span != nil {
		endSpan(span, err, tracing.Uint64Attribute(tracing.BatchKey, resp.GetId()), tracing.TasksKey.Int(len(b.Tasks)))
	}
	if err != nil {
		return BatchReceipt{}, err
	}
	c.reportWarnings(resp.GetWarnings())
	return BatchReceipt{
		ID: resp.GetId(), First: resp.GetFirstTask(), Total: resp.GetTotal(), Existing: resp.GetExisting() && b.RequestID != "",
		Index: resp.GetPosition().GetIndex(), Cluster: c.placement.clusterName(),
	}, nil
}

// splitRequests splits the batch into the messages of a SubmitBatch stream. It generates a request
// id if the batch has none, so every retry must send the same messages.
func (b *Batch) splitRequests(tasks []*taskraftv1.TaskSpec) []*taskraftv1.SubmitBatchRequest {
	id := b.RequestID
	if id == "" {
		id = rand.Text()
	}
	current := &taskraftv1.SubmitBatchRequest{Batch: &taskraftv1.BatchSpec{
		Name: b.Name, RequestId: id, FollowUp: toSpecs(b.FollowUp), OnSuccess: toSpecs(b.OnSuccess), KeepResults: duration(b.KeepResults),
	}}
	chunks := []*taskraftv1.SubmitBatchRequest{current}
	size := proto.Size(current)
	for _, spec := range tasks {
		n := proto.Size(spec) + 8
		if len(current.Tasks) == maxTasksPerCall || (len(current.Tasks) > 0 && size+n > maxChunkBytes) {
			current, size = &taskraftv1.SubmitBatchRequest{}, 0
			chunks = append(chunks, current)
		}
		current.Tasks = append(current.Tasks, spec)
		size += n
	}
	return chunks
}

// sendBatch sends the requests over one SubmitBatch stream, and returns the response. It does not
// retry.
func sendBatch(ctx context.Context, conn grpc.ClientConnInterface, requests []*taskraftv1.SubmitBatchRequest) (*taskraftv1.SubmitBatchResponse, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := taskraftv1.NewBatchServiceClient(conn).SubmitBatch(ctx)
	if err != nil {
		return nil, err
	}
	for _, req := range requests {
		if err := stream.Send(req); errors.Is(err, io.EOF) {
			break // CloseAndRecv returns the actual error
		} else if err != nil {
			return nil, err
		}
	}
	return stream.CloseAndRecv()
}

// Batch returns a batch's progress.
func (c *Client) Batch(ctx context.Context, id uint64, opts ...ReadOption) (*taskraftv1.Batch, error) {
	o := applyReadOptions(taskraftv1.Consistency_LINEARIZABLE, opts)
	resp, err := read(ctx, c, "get batch", o, func(ctx context.Context, conn grpc.ClientConnInterface) (*taskraftv1.GetBatchResponse, error) {
		return taskraftv1.NewBatchServiceClient(conn).GetBatch(ctx, &taskraftv1.GetBatchRequest{Id: id, Consistency: o.consistency, MinIndex: o.minIndex})
	})
	return resp.GetBatch(), err
}

// Batches iterates over batches, newest first. It is a stale read by default. The iteration stops
// after the first error.
func (c *Client) Batches(ctx context.Context, opts ...ReadOption) iter.Seq2[*taskraftv1.Batch, error] {
	o := applyReadOptions(taskraftv1.Consistency_STALE, opts)
	return iteratePages(func(token string) ([]*taskraftv1.Batch, string, error) {
		resp, err := read(ctx, c, "list batches", o, func(ctx context.Context, conn grpc.ClientConnInterface) (*taskraftv1.ListBatchesResponse, error) {
			return taskraftv1.NewBatchServiceClient(conn).ListBatches(ctx, &taskraftv1.ListBatchesRequest{
				PageSize: listPageSize, PageToken: token, Consistency: o.consistency, MinIndex: o.minIndex,
			})
		})
		return resp.GetBatches(), resp.GetNextPageToken(), err
	})
}

// iteratePages iterates over the rows of all pages that fetchPage returns. It stops after the first
// error.
func iteratePages[T any](fetchPage func(token string) (rows []T, next string, err error)) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for token := ""; ; {
			rows, next, err := fetchPage(token)
			if err != nil {
				var zero T
				yield(zero, err)
				return
			}
			for _, row := range rows {
				if !yield(row, nil) {
					return
				}
			}
			token = next
			if token == "" {
				return
			}
		}
	}
}

// WaitBatch waits until all tasks of the batch have finished, and returns the batch.
func (c *Client) WaitBatch(ctx context.Context, id uint64) (*taskraftv1.Batch, error) {
	defer handlerinfo.BeginTaskWait(ctx)()
	ctx = withoutCallTimeout(ctx)
	o := readOptions{consistency: taskraftv1.Consistency_LINEARIZABLE}
	req := &taskraftv1.WaitBatchRequest{Id: id, Timeout: durationpb.New(longPollTimeout)}
	for {
		resp, err := read(ctx, c, "wait for batch", o, func(ctx context.Context, conn grpc.ClientConnInterface) (*taskraftv1.WaitBatchResponse, error) {
			return taskraftv1.NewBatchServiceClient(conn).WaitBatch(ctx, req)
		})
		if err != nil || resp.GetDone() {
			return resp.GetBatch(), err
		}
	}
}

// CancelBatch cancels the unfinished tasks of a batch, and returns how many it cancelled. The
// outcome is ACCEPTED, DUPLICATE (already cancelled) or ALREADY_TERMINAL.
func (c *Client) CancelBatch(ctx context.Context, id uint64, reason string) (outcome taskraftv1.Outcome, count uint64, err error) {
	const op = "cancel batch"
	if bad := checkText(nil, "reason", reason); bad != nil {
		return 0, 0, invalidArgument(op, bad...)
	}
	resp, err := mutate(ctx, c, op, func(ctx context.Context, conn grpc.ClientConnInterface, call *taskraftv1.Call) (*taskraftv1.CancelBatchResponse, error) {
		return taskraftv1.NewBatchServiceClient(conn).CancelBatch(ctx, &taskraftv1.CancelBatchRequest{Id: id, Reason: reason, Call: call})
	})
	return resp.GetOutcome(), resp.GetCount(), err
}
