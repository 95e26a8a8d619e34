package tasktest_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

const shortTimeout = 3 * time.Second

// shortTimeoutStream shortens the timeout in a worker's assignments, while the master keeps the
// longer one. To the worker it looks as if the master had extended each attempt.
type shortTimeoutStream struct{ grpc.ClientStream }

func (s shortTimeoutStream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	if message, ok := m.(*taskraftv1.MasterMessage); ok {
		for _, a := range message.GetAssignments() {
			a.Timeout = durationpb.New(shortTimeout)
		}
	}
	return err
}

func TestBlockedUploadsOutlastAttemptTimeout(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	t.Parallel()
	diskLow, err := status.New(codes.ResourceExhausted, "no room").WithDetails(
		&errdetails.ErrorInfo{Reason: reason.DiskLow, Domain: reason.Domain}, &errdetails.RetryInfo{RetryDelay: durationpb.New(time.Second)})
	noError(t, err)
	var firstUpload atomic.Pointer[time.Time]
	intercept := func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
		if method == taskraftv1.BlobService_UploadBlob_FullMethodName {
			firstUpload.CompareAndSwap(nil, new(time.Now()))
			if time.Since(*firstUpload.Load()) < shortTimeout+time.Second {
				return nil, diskLow.Err()
			}
		}
		stream, err := open(ctx, desc, conn, method, options...)
		return shortTimeoutStream{stream}, err
	}
	m := tasktest.Start(t)
	m.Work(worker.Config{DialOptions: []grpc.DialOption{grpc.WithChainStreamInterceptor(intercept)}, Default: worker.Workflow(func(ctx context.Context, t *worker.Task) (worker.Result, error) {
		if t.Kind == "result" {
			return worker.Result{Data: patternBytes(minLargeBytes)}, nil
		}
		data, err := worker.Step(ctx, "large", func(context.Context) ([]byte, error) { return patternBytes(minLargeBytes), nil })
		if err != nil {
			return worker.Result{}, err
		}
		return worker.Result{Data: data}, ctx.Err()
	})})
	for _, h := range []*client.Handle{
		m.Client().SubmitAsync(t.Context(), client.Task{Kind: "result", MaxAttempts: 1}),
		m.Client().SubmitAsync(t.Context(), client.Task{Kind: "step", MaxAttempts: 1}),
	} {
		done, err := h.Result()
		wantValue(t, done.GetSpec().GetKind()+" "+done.GetError(), done.GetResult(), patternBytes(minLargeBytes), err)
	}
}
