package worker

import (
	"context"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/internal/calls/blobcall"
	"github.com/taskraft/taskraft/internal/calls/leaderconn"
	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// downloadBlob downloads a blob of the running task or, if input is not 0, of the input task or
// child task with that id. It retries until the handler's context is done.
func downloadBlob(ctx context.Context, input uint64, ref string) ([]byte, error) {
	handlerCtx := handlerContext(ctx)
	data, err := recorderFrom(ctx).w.blobs.Download(handlerCtx, TaskOf(ctx).ID, input, ref)
	switch {
	case err == nil:
		return data, nil
	case handlerCtx.Err() != nil:
		return nil, context.Cause(handlerCtx)
	case status.Code(err) == codes.NotFound:
		return nil, Permanent(fmt.Errorf("download a large value: %s", status.Convert(err).Message()))
	}
	return nil, fmt.Errorf("download a large value: %w", leaderconn.WrapAuthError(err))
}

// loadValue returns inline if ref is empty, and otherwise downloads the blob that ref names.
func loadValue(ctx context.Context, input uint64, inline []byte, ref string) ([]byte, error) {
	if ref == "" {
		return inline, nil
	}
	return downloadBlob(ctx, input, ref)
}

func (a *attempt) payloadSize() int { return max(len(a.task.Payload), blobref.Size(a.payloadBlob)) }

// loadBlobs downloads a large payload and large step results. It runs before the handler starts, so
// that download times cannot affect the order of events in a replay.
func (a *attempt) loadBlobs(ctx context.Context) (err error) {
	if a.payloadBlob != "" && len(a.task.Payload) == 0 {
		a.task.Payload, err = downloadBlob(ctx, 0, a.payloadBlob)
	}
	wf := existingRun(ctx)
	if wf == nil || err != nil {
		return err
	}
	var large []*taskraftv1.Step
	for _, s := range wf.history.steps {
		if s.GetKind() == taskraftv1.StepKind_STEP_RUN && s.GetResultBlob() != "" && len(s.GetResult()) == 0 {
			large = append(large, s)
		}
	}
	return blobcall.FillSteps(large, func(ref string) ([]byte, error) { return downloadBlob(ctx, 0, ref) })
}
