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

	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// ErrNoValue reports that a task has not published the value, or no newer version of it.
var ErrNoValue = errors.New("the task has published no such value")

// Value is a value that a workflow has published, or its answer to a request.
type Value struct {
	Task        uint64
	Queue, Kind string               // of the task
	State       taskraftv1.TaskState // of the task, when the value was read
	Version     uint32               // counts the published values of one name from 1; 0 in an answer
	Time        time.Time
	Data        []byte
	ContentType string
}

// Decode decodes the value's JSON into out.
func (v Value) Decode(out any) error {
	if len(v.Data) == 0 {
		return nil
	}
	if err := json.Unmarshal(v.Data, out); err != nil {
		return fmt.Errorf("decode a value of task %d, with the content type %.128q: %w", v.Task, v.ContentType, err)
	}
	return nil
}

// ValueQuery names a published value.
type ValueQuery struct {
	Task      uint64
	UniqueKey string // instead of Task: the task that holds this key, or else the newest one that has finished with it
	Name      string
	After     uint32 // the version that the caller has, which is not returned again
}

// Value returns the latest value that a task has published under a name (see worker.Publish), or [ErrNoValue]. It needs
// no worker, and works for as long as the task's record is kept. It needs feature level 6.
func (c *Client) Value(ctx context.Context, q ValueQuery) (Value, error) {
	return c.readValue(ctx, "read value", q.toProto(), false)
}

// AwaitValue is like [Client.Value], but waits for a value. It fails with [ErrNoValue] if the task finishes without one.
func (c *Client) AwaitValue(ctx context.Context, q ValueQuery) (Value, error) {
	return c.readValue(ctx, "await value", q.toProto(), true)
}

// WatchValue yields a value and then each newer version, until the task has finished. It leaves out the versions that are
// replaced before it asks again.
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
	return &taskraftv1.GetValueRequest{Id: q.Task, UniqueKey: q.UniqueKey, Name: q.Name, After: q.After}
}

// readValue returns a value or an answer. With wait, it polls until there is one or the task has finished.
func (c *Client) readValue(ctx context.Context, op string, req *taskraftv1.GetValueRequest, wait bool) (Value, error) {
	if bad := checkText(checkText(nil, "name", req.GetName()), "unique_key", req.GetUniqueKey()); bad != nil {
		return Value{}, invalidArgument(op, bad...)
	}
	if wait {
		ctx = withoutCallTimeout(ctx)
		req.Timeout = durationpb.New(longPollTimeout)
	}
	o := readOptions{consistency: taskraftv1.Consistency_LINEARIZABLE}
	missingBlob := "" // the blob that could not be downloaded last
	for {
		resp, err := read(ctx, c, op, o, func(ctx context.Context, conn grpc.ClientConnInterface) (*taskraftv1.GetValueResponse, error) {
			return taskraftv1.NewTaskServiceClient(conn).GetValue(ctx, req)
		})
		if err != nil {
			return Value{}, err
		}
		req.Id, req.UniqueKey = resp.GetId(), "" // the key may pass to another task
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
		missingBlob = step.GetResultBlob() // a newer version may have replaced it
	}
}

func isFinished(s taskraftv1.TaskState) bool {
	return s == taskraftv1.TaskState_SUCCEEDED || s == taskraftv1.TaskState_DEAD || s == taskraftv1.TaskState_CANCELLED
}

// valueSource is a response that names the task of a value.
type valueSource interface {
	GetId() uint64
	GetQueue() string
	GetKind() string
	GetState() taskraftv1.TaskState
}

// loadValue converts a step, and downloads its result if that is large.
func (c *Client) loadValue(ctx context.Context, source valueSource, step *taskraftv1.Step) (Value, error) {
	v := Value{
		Task: source.GetId(), Queue: source.GetQueue(), Kind: source.GetKind(), Version: step.GetIndex(), Time: step.GetTime().AsTime(),
		State: source.GetState(), Data: step.GetResult(), ContentType: step.GetContentType(),
	}
	ref := step.GetResultBlob()
	err := c.resolveBlob(ctx, v.Task, 0, &ref, &v.Data)
	return v, err
}
