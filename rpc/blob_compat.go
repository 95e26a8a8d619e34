package rpc

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// A client without blob support ignores the blob fields, and would mistake a large value for an
// empty one. This file keeps responses with blobs from misleading such a client.

// clientSupportsBlobs reports whether the caller has announced that it can download blobs.
func clientSupportsBlobs(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, blobref.Header)) > 0
}

// withholdBlobs returns an error if resp refers to a blob and the client does not support blobs.
// The responses of ListInputs and WatchTasks are exceptions, because their tasks are independent of
// each other. In those, it marks each task that has a blob as unavailable, and keeps the other
// tasks.
func withholdBlobs(ctx context.Context, resp any) (err error) {
	check := func(id uint64, part, ref string) {
		if ref != "" && err == nil && !clientSupportsBlobs(ctx) {
			err = statusError(codes.FailedPrecondition, reason.LargeValue, fmt.Sprintf(
				"the %s of task %d has %d bytes, which this client cannot read: upgrade it, or send the header Taskraft-Blobs: 1 and GET /v1/tasks/%[2]d/blobs/%[1]s",
				part, id, blobref.Size(ref)), map[string]string{"id": strconv.FormatUint(id, 10)})
		}
	}
	checkResult := func(t *taskraftv1.Task) {
		if t.GetFinishTime() != nil {
			check(t.GetId(), "result", t.GetResultBlob())
		}
	}
	checkTask := func(t *taskraftv1.Task) {
		checkResult(t)
		check(t.GetId(), "payload", t.GetSpec().GetPayloadBlob())
		for _, step := range t.GetSteps() {
			step.Omitted = step.Omitted || (step.ResultBlob != "" && !clientSupportsBlobs(ctx))
		}
	}
	switch m := resp.(type) {
	case *taskraftv1.GetTaskResponse:
		checkTask(m.GetTask())
	case *taskraftv1.ListTasksResponse:
		for _, t := range m.GetTasks() {
			checkTask(t)
		}
	case *taskraftv1.WaitTaskResponse:
		checkResult(m.GetTask())
	case *taskraftv1.FollowTaskResponse:
		checkResult(m.GetTask())
	case *taskraftv1.GetBroadcastResponse:
		for _, t := range m.GetTargets() {
			check(t.GetTask(), "result", t.GetResultBlob())
		}
	case *taskraftv1.ListInputsResponse:
		for i, in := range m.GetInputs() {
			if in.PayloadBlob+in.ResultBlob != "" && !clientSupportsBlobs(ctx) {
				m.Inputs[i] = &taskraftv1.Input{Id: in.Id, Unavailable: inputTooLarge}
			}
		}
	case *taskraftv1.WatchTasksResponse:
		m.Ended = slices.DeleteFunc(m.Ended, func(t *taskraftv1.Task) bool {
			withheld := t.ResultBlob != "" && !clientSupportsBlobs(ctx)
			if withheld {
				m.Forgotten = append(m.Forgotten, t.Id)
			}
			return withheld
		})
	}
	return err
}

// withholdingStream applies withholdBlobs to each message that it sends.
type withholdingStream struct{ grpc.ServerStream }

// SendMsg implements grpc.ServerStream.
func (w withholdingStream) SendMsg(m any) error {
	if err := withholdBlobs(w.Context(), m); err != nil {
		return err
	}
	return w.ServerStream.SendMsg(m)
}
