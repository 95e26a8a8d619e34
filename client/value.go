package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/internal/calls/handlerinfo"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// ErrNoValue reports that a task has not published the value, or no version of it that is newer
// than ValueQuery.After.
var ErrNoValue = errors.New("the task has published no such value")

// Value is a value that a workflow has published, or its answer to a request.
type Value struct {
	Task        uint64
	Queue, Kind string               // the task's queue and kind
	State       taskraftv1.TaskState // the task's state when the value was read
	Version     uint32               // numbers the values published under one name, from 1; 0 in an answer
	Time        time.Time
	Data        []byte
	ContentType string
}

// Decode decodes the value's JSON into out. If the value is empty, it leaves out unchanged. The
// text of its error does not quote the value, which may have been decrypted.
func (v Value) Decode(out any) error {
	if len(v.Data) == 0 {
		return nil
	}
	if err := json.Unmarshal(v.Data, out); err != nil {
		return fmt.Errorf("decode a value of task %d, with the content type %.128q: %w", v.Task, v.ContentType, handlerinfo.WithoutData(err))
	}
	return nil
}

// ValueQuery names a published value.
type ValueQuery struct {
	Task uint64
	// UniqueKey is an alternative to Task. It selects the unfinished task with this unique key or,
	// if there is none, the newest finished task that had the key.
	UniqueKey string
	Name      string
	// After makes the query return the value only if its [Value.Version] is greater than this.
	After uint32
	// Scope selects among the queues and kinds that use UniqueKey.
	Scope KeyScope
}

// Value returns the latest value that a task has published under a name (see worker.Publish), or
// [ErrNoValue]. No worker is involved, and the value can be read for as long as the task's record
// is retained.
func (c *Client) Value(ctx context.Context, q ValueQuery) (Value, error) {
	return c.readValue(ctx, "read value", q.toProto(), false)
}

// AwaitValue is like [Client.Value], but waits until the value is published. It fails with
// [ErrNoValue] if the task finishes without publishing it.
func (c *Client) AwaitValue(ctx context.Context, q ValueQuery) (Value, error) {
	return c.readValue(ctx, "await value", q.toProto(), true)
}

// WatchValue yields a published value and then each newer version, until the task has finished. It
// skips versions that are replaced before its next read. The iteration stops after the first error.
func (c *Client) WatchValue(ctx context.Context, q ValueQuery) iter.Seq2[Value, error] {
	return func(yield func(Value, error) bool) {
		next := q
		for {
			v, err := c.AwaitValue(ctx, next)
			if errors.Is(err, ErrNoValue) || !yield(v, err) || err != nil {
				return
			}
			next = ValueQuery{Task: v.Task, Name: q.Name, After: v.Version}
		}
	}
}

func (q ValueQuery) toProto() *taskraftv1.GetValueRequest {
	return &taskraftv1.GetValueRequest{Id: q.Task, UniqueKey: q.UniqueKey, Queue: q.Scope.Queue, Kind: q.Scope.optionalKind(), Name: q.Name, After: q.After}
}

// readValue returns a published value or the answer to a request. If wait is true, it polls until
// the value exists or the task has finished.
func (c *Client) readValue(ctx context.Context, op string, req *taskraftv1.GetValueRequest, wait bool) (Value, error) {
	if bad := checkText(nil, "name", req.GetName(), "unique_key", req.GetUniqueKey(), "queue", req.GetQueue(), "kind", req.GetKind()); bad != nil {
		return Value{}, invalidArgument(op, bad...)
	}
	if wait {
		defer handlerinfo.BeginTaskWait(ctx)()
		ctx = withoutCallTimeout(ctx)
		req.Timeout = durationpb.New(longPollTimeout)
	}
	o := readOptions{consistency: taskraftv1.Consistency_LINEARIZABLE}
	missingBlob := "" // the blob whose download failed last
	for {
		resp, err := read(ctx, c, op, o, func(ctx context.Context, conn grpc.ClientConnInterface) (*taskraftv1.GetValueResponse, error) {
			return taskraftv1.NewTaskServiceClient(conn).GetValue(ctx, req)
		})
		if err != nil {
			return Value{}, err
		}
		req.Id, req.UniqueKey = resp.GetId(), "" // pin the task, because its unique key may pass to another task
		req.Queue, req.Kind = "", nil
		step := resp.GetValue()
		if step == nil {
			if wait && !isFinished(resp.GetState()) {
				continue
			}
			return Value{}, fmt.Errorf("%s %q of task %d: %w", op, req.GetName(), resp.GetId(), ErrNoValue)
		}
		v, err := c.loadValue(ctx, resp, step)
		if !hasReason(err, reason.BlobGone) || step.GetResultBlob() == missingBlob {
			return v, err
		}
		// The blob is gone, possibly because the task has published a newer version of the value.
		// Read the value again.
		missingBlob = step.GetResultBlob()
	}
}

func isFinished(s taskraftv1.TaskState) bool {
	return s == taskraftv1.TaskState_SUCCEEDED || s == taskraftv1.TaskState_DEAD || s == taskraftv1.TaskState_CANCELLED
}

// valueSource is a response that carries a published value or an answer. Its methods describe the
// task that produced the value.
type valueSource interface {
	GetId() uint64
	GetQueue() string
	GetKind() string
	GetState() taskraftv1.TaskState
}

// loadValue builds a Value from the workflow step that records it, and from the task details in
// source. It downloads the data if it is a blob.
func (c *Client) loadValue(ctx context.Context, source valueSource, step *taskraftv1.Step) (Value, error) {
	v := Value{
		Task: source.GetId(), Queue: source.GetQueue(), Kind: source.GetKind(), Version: step.GetIndex(), Time: step.GetTime().AsTime(),
		State: source.GetState(), Data: step.GetResult(), ContentType: step.GetContentType(),
	}
	ref := step.GetResultBlob()
	err := c.resolveBlob(ctx, v.Task, 0, &ref, &v.Data)
	return v, err
}
