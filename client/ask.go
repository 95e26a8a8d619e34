package client

import (
	"context"
	"crypto/rand"
	"errors"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

var (
	// ErrRejected reports that a handler has rejected a request from [Client.Ask]. The [Error] has
	// the handler's reason in Metadata["error"].
	ErrRejected = errors.New("the request was rejected")
	// ErrNoAnswer reports that a task has finished or restarted without answering a request, or no
	// longer retains the answer.
	ErrNoAnswer = errors.New("the request has no answer")
)

// askCallTimeout is how long the AskTask RPC itself waits for the handler's answer. After that, Ask
// polls for the answer with reads.
//
// The timeout is short because AskTask is a mutating call. While it is unfinished, the Client can
// start fewer than callWindowSize further mutating calls.
const askCallTimeout = 50 * time.Millisecond

// Ask sends a signal to a task as a request, and waits until the task's handler answers it (see
// worker.NextRequest). It fails with [ErrRejected] if the handler rejects the request, and with
// [ErrNoAnswer] if the task finishes first. A DEAD task keeps the request, and carries it out if it
// is retried, so repeat such a request only with the same s.RequestID.
//
// The request is delivered once, even across a failover. Cancelling ctx does not withdraw the
// request. Set s.RequestID if you want to call Ask again and receive the same answer.
//
// Ask requires the permission to read the task's result.
func (c *Client) Ask(ctx context.Context, s Signal) (Value, error) {
	const op = "ask task"
	if s.RequestID == "" {
		s.RequestID = rand.Text()
	}
	resp, err := sendSignal(ctx, c, op, s, func(ctx context.Context, conn grpc.ClientConnInterface, req *taskraftv1.SignalTaskRequest) (*taskraftv1.AskTaskResponse, error) {
		return taskraftv1.NewTaskServiceClient(conn).AskTask(ctx, &taskraftv1.AskTaskRequest{
			Id: req.Id, UniqueKey: req.UniqueKey, Queue: req.Queue, Kind: req.Kind, Name: req.Name, Payload: req.Payload, ContentType: req.ContentType,
			RequestId: req.RequestId, Start: req.Start, Call: req.Call, Timeout: durationpb.New(askCallTimeout),
		})
	})
	switch {
	case err != nil:
		return Value{}, err
	case resp.GetAnswer() != nil:
		return c.loadValue(ctx, resp, resp.GetAnswer())
	}
	return c.readValue(ctx, op, &taskraftv1.GetValueRequest{Id: resp.GetId(), Name: s.Name, RequestId: s.RequestID}, true)
}
