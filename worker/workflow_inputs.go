package worker

import (
	"context"
	"fmt"
	"iter"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/internal/calls/blobcall"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const inputsPageSize = 1000

// Input is a task that precedes the running task. See [Inputs].
type Input struct {
	ID uint64
	// Unavailable is "deleted" or "forbidden" if the task cannot be read. The fields below are then empty,
	// except that a FollowUp or OnDead callback keeps State, Kind, RequestID and Reason.
	Unavailable string
	State       taskraftv1.TaskState
	Queue, Kind string
	RequestID   string // the request id that names the task, or ""
	Payload     []byte
	ContentType string
	Result      Result
	Error       string // the error of its last attempt
	Reason      string // why it is DEAD or CANCELLED
}

// Inputs iterates over the tasks that precede the running task, in the order of their ids. These
// are the task's dependencies or, if it is a callback, the task or the tasks of the batch that
// triggered it. Inputs reads them a page at a time, and stops after the first error.
// Definition.Inputs in package task is the typed form.
func Inputs(ctx context.Context) iter.Seq2[Input, error] {
	return func(yield func(Input, error) bool) {
		if attemptFrom(ctx) == nil {
			yield(Input{}, errNoHandler)
			return
		}
		for raw, err := range listInputs(ctx, nil) {
			var in Input
			if err == nil {
				raw.Payload, err = loadValue(ctx, raw.GetId(), raw.GetPayload(), raw.GetPayloadBlob())
			}
			if err == nil {
				raw.Result, err = loadValue(ctx, raw.GetId(), raw.GetResult(), raw.GetResultBlob())
			}
			if err == nil {
				in, err = openInput(sealerFrom(ctx), raw)
				raw.Reset() // so that the page does not retain the downloaded blobs
			}
			if !yield(in, filterError(ctx, err)) || err != nil {
				return
			}
		}
	}
}

func openInput(sealer Sealer, raw *taskraftv1.Input) (Input, error) {
	in := Input{
		ID: raw.GetId(), Unavailable: raw.GetUnavailable(), State: raw.GetState(), Queue: raw.GetQueue(), Kind: raw.GetKind(), RequestID: raw.GetRequestId(),
		Payload: raw.GetPayload(), ContentType: raw.GetContentType(), Error: raw.GetError(), Reason: raw.GetReason(),
		Result: Result{Data: raw.GetResult(), ContentType: raw.GetResultContentType()},
	}
	opener, ok := sealer.(InputOpener)
	if !ok || in.Unavailable != "" {
		return in, nil
	}
	in, err := opener.OpenInput(in)
	if err != nil {
		return Input{}, fmt.Errorf("decrypt input task %d: %w", raw.GetId(), err)
	}
	return in, nil
}

// listInputs iterates over the child tasks with the given ids or, if children is empty, over the
// running task's inputs.
func listInputs(ctx context.Context, children []uint64) iter.Seq2[*taskraftv1.Input, error] {
	return func(yield func(*taskraftv1.Input, error) bool) {
		req := &taskraftv1.ListInputsRequest{Id: TaskOf(ctx).ID, PageSize: inputsPageSize, Children: children}
		for {
			var page *taskraftv1.ListInputsResponse
			err := recorderFrom(ctx).callLeader(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
				page, err = taskraftv1.NewTaskServiceClient(conn).ListInputs(blobcall.WithBlobSupport(ctx), req)
				return err
			})
			if err != nil {
				yield(nil, fmt.Errorf("list the task's inputs: %w", err))
				return
			}
			for _, in := range page.GetInputs() {
				if !yield(in, nil) {
					return
				}
			}
			req.PageToken = page.GetNextPageToken()
			if req.GetPageToken() == "" {
				return
			}
		}
	}
}
