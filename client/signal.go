package client

import (
	"context"
	"encoding/json"
	"fmt"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/internal/calls/blobcall"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Signal sends a named signal to a task, whether or not its handler is already waiting for the
// signal. The handler receives v, encoded as JSON, from worker.WaitSignal. Signals with the same
// name arrive in the order in which they were sent.
func (c *Client) Signal(ctx context.Context, id uint64, name string, v any) error {
	_, err := c.SendSignal(ctx, Signal{Task: id, Name: name, Value: v})
	return err
}

// Signal is a signal with its options.
type Signal struct {
	Task      uint64
	UniqueKey string // alternative to Task: selects the unfinished task with this unique key
	Name      string
	Value     any // encoded as JSON, unless it is an [Encoded]
	// RequestID is an idempotency key, such as the id of a webhook's event. A task accepts only one
	// signal with the same Name and RequestID.
	RequestID string
	// Start makes this a signal-with-start. If no unfinished task has UniqueKey, Start is submitted
	// with that key and receives the signal, atomically.
	Start *Task
	// Scope selects among the queues and kinds that use UniqueKey. With Start, that task's queue and
	// kind are the scope.
	Scope KeyScope
}

// Encoded is a signal value that is already encoded, and is sent unchanged.
type Encoded struct {
	Data        []byte
	ContentType string
}

// Encode returns the signal's value in the form in which it is sent.
func (s Signal) Encode() (Encoded, error) {
	if encoded, ok := s.Value.(Encoded); ok {
		return encoded, nil
	}
	data, err := json.Marshal(s.Value)
	return Encoded{Data: data, ContentType: "application/json"}, err
}

// SendSignal is like [Client.Signal], with options. It returns the id of the task.
func (c *Client) SendSignal(ctx context.Context, s Signal) (uint64, error) {
	resp, err := sendSignal(ctx, c, "signal task", s, func(ctx context.Context, conn grpc.ClientConnInterface, req *taskraftv1.SignalTaskRequest) (*taskraftv1.SignalTaskResponse, error) {
		return taskraftv1.NewTaskServiceClient(conn).SignalTask(ctx, req)
	})
	return max(resp.GetId(), s.Task), err
}

// sendSignal validates and encodes a signal, and passes the request to send as a mutating call with
// retries.
func sendSignal[Resp positionedResponse](
	ctx context.Context, c *Client, op string, s Signal, send func(context.Context, grpc.ClientConnInterface, *taskraftv1.SignalTaskRequest) (Resp, error),
) (resp Resp, err error) {
	bad := checkText(nil, "name", s.Name, "unique_key", s.UniqueKey, "request_id", s.RequestID, "queue", s.Scope.Queue, "kind", s.Scope.Kind)
	if s.Name == "" {
		bad = append(bad, fieldError("name", "missing"))
	}
	if s.Start != nil {
		bad = append(bad, c.check(s.Start, "start.")...)
	}
	if bad != nil {
		return resp, invalidArgument(op, bad...)
	}
	value, err := s.Encode()
	if err != nil {
		return resp, fmt.Errorf("%s: %w", op, err)
	}
	if bad := checkInline(nil, "payload", "signal", value.Data); bad != nil {
		return resp, invalidArgument(op, bad...)
	}
	if s.Start != nil && s.Start.ContentType == blobcall.SealedType && s.Value != nil && value.ContentType != blobcall.SealedType {
		return resp, invalidArgument(op, fieldError("payload", "is not encrypted, although the task to start is: use SealSignal or AskSealed, which encrypt both"))
	}
	var large largePayloads
	var start *taskraftv1.TaskSpec
	if s.Start != nil {
		t := *s.Start
		var span trace.Span
		ctx, span = c.startSpan(ctx)
		if span != nil {
			t.joinTrace(span)
			defer func() { endSpan(span, err) }()
		}
		start = t.Spec()
		if large, err = c.extractLargePayloads(ctx, op, "start.payload", start); err != nil {
			return resp, err
		}
	}
	return mutateWithBlobs(ctx, c, op, large, func(ctx context.Context, conn grpc.ClientConnInterface, call *taskraftv1.Call) (Resp, error) {
		return send(ctx, conn, &taskraftv1.SignalTaskRequest{
			Id: s.Task, UniqueKey: s.UniqueKey, Name: s.Name, Payload: value.Data, ContentType: value.ContentType, RequestId: s.RequestID, Start: start, Call: call,
			Queue: s.Scope.Queue, Kind: s.Scope.optionalKind(),
		})
	})
}
