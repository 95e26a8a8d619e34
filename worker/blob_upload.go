package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/internal/calls/blobcall"
	"github.com/taskraft/taskraft/internal/calls/leaderconn"
	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// blobStore is the worker's client for the cluster's blob storage.
type blobStore interface {
	Limits(context.Context) (*taskraftv1.BlobStatus, error)
	Status(context.Context) (*taskraftv1.BlobStatus, error)
	Upload(ctx context.Context, owner blobcall.Owner, ref string, data []byte) error
	Download(ctx context.Context, task, input uint64, ref string) ([]byte, error)
}

var errBlobStorageFull = errors.New("the cluster has no room for a large value")

// HasLargeValues reports whether the handler that owns ctx can return results and step results of
// up to 16 MiB. A push worker needs to reach
// the masters for that. HasLargeValues returns false outside a handler.
func HasLargeValues(ctx context.Context) bool {
	if attemptFrom(ctx) == nil {
		return false
	}
	limits, _ := blobLimits(ctx) // after an error, such as a cancelled attempt, limits is nil
	return limits != nil
}

func (w *worker) canReachMasters() bool {
	return w.cfg.Push == nil || w.leaderConn.Leader().GetClusterId() != ""
}

// blobLimits returns the cluster's limits for blobs, or nil if the worker cannot use blobs.
func blobLimits(ctx context.Context) (*taskraftv1.BlobStatus, error) {
	w := recorderFrom(ctx).w
	if !w.canReachMasters() {
		return nil, nil
	}
	callCtx, stop := withoutDrainCancel(ctx)
	defer stop()
	limits, err := w.blobs.Limits(callCtx)
	if err != nil {
		return nil, cmp.Or(context.Cause(callCtx), fmt.Errorf("read the limits for large values: %w", leaderconn.WrapAuthError(err)))
	}
	return limits, nil
}

// withoutDrainCancel returns a context that is cancelled together with the handler's context,
// unless the cause is ErrDraining, a timeout that a successful handler has not noticed, or the
// cancellation of a saga. Finished work can thus be delivered in those cases. The caller must call the
// returned function to release the context.
func withoutDrainCancel(ctx context.Context) (context.Context, func()) {
	handlerCtx := handlerContext(ctx)
	out, cancel := recorderFrom(ctx).deliveryContext()
	stop := context.AfterFunc(handlerCtx, func() {
		cause := context.Cause(handlerCtx)
		isLateSuccess := cause == ErrTimedOut && attemptFrom(ctx).hasSucceeded.Load()
		isSagaStep := cause == ErrCancelled && sagaFrom(ctx) != nil
		if !isLateSuccess && !isSagaStep && !errors.Is(cause, ErrDraining) {
			cancel(cause)
		}
	})
	return out, func() {
		stop()
		cancel(nil)
	}
}

// uploadBlob uploads data as a blob that the current attempt owns, and returns its reference. The
// same attempt must send the reference to the masters.
//
// While the blob storage is full or unavailable, uploadBlob retries with the attempt's timer
// paused, until the masters revoke the attempt. If timeout is not 0, it returns errBlobStorageFull
// after retrying for that long.
func uploadBlob(ctx context.Context, data []byte, timeout time.Duration) (string, error) {
	w := recorderFrom(ctx).w
	t := TaskOf(ctx)
	ref := blobref.Of(data)
	uploadCtx, stop := withoutDrainCancel(ctx)
	defer stop()
	timer := &attemptFrom(ctx).ctx.timeout
	var backoff leaderconn.Backoff
	for waitStart := (time.Time{}); ; backoff.Wait(uploadCtx, nil) {
		err := w.blobs.Upload(uploadCtx, blobcall.Owner{Task: t.ID, Fence: t.Fence}, ref, data)
		switch code := status.Code(err); {
		case err == nil:
			return ref, nil
		case uploadCtx.Err() != nil:
			return "", fmt.Errorf("upload a large value: %w", context.Cause(uploadCtx))
		case leaderconn.Reason(err) == reason.AttemptEnded:
			return "", fmt.Errorf("upload a large value: %w", ErrLost)
		case code != codes.ResourceExhausted && code != codes.Unavailable && code != codes.Aborted && code != codes.Internal:
			return "", fmt.Errorf("upload a large value: %w", leaderconn.WrapAuthError(err))
		case waitStart.IsZero():
			waitStart = time.Now()
			timer.pause()
			defer timer.resume()
			w.log.Warn("waiting to upload a large value", "worker", w.cfg.ID, "task", t.ID, "err", status.Convert(err).Message())
		case timeout > 0 && time.Since(waitStart) > timeout:
			return "", errBlobStorageFull
		}
	}
}
