package worker_test

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

func TestAWorkerStopsAtAnOldCluster(t *testing.T) {
	m := tasktest.Start(t)
	for want, newestLevel := range map[string]uint32{"too old for this client": 6, "the cluster is at feature level 3": 7} {
		pretendOld := func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, call grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			err := call(ctx, method, req, reply, cc, opts...)
			if status, ok := reply.(*taskraftv1.GetStatusResponse); ok {
				status.FeatureLevel, status.NewestFeatureLevel = 3, newestLevel
			}
			return err
		}
		err := worker.Run(t.Context(), worker.Config{
			Masters: m.Addrs(), Handlers: task.Handlers(doubleChildRoute), DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(pretendOld)},
		})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestAWorkerWithLimitsStopsBelowLevel8(t *testing.T) {
	m := tasktest.Start(t)
	pretendOld := func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, call grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		err := call(ctx, method, req, reply, cc, opts...)
		if status, ok := reply.(*taskraftv1.GetStatusResponse); ok {
			status.FeatureLevel, status.NewestFeatureLevel = 7, 7
		}
		return err
	}
	err := worker.Run(t.Context(), worker.Config{
		Masters: m.Addrs(), Handlers: task.Handlers(doubleChildRoute), DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(pretendOld)},
		Limits: map[string]worker.Limit{doubleChildRoute.Kind: {MaxRunning: 1}},
	})
	if err == nil || !strings.Contains(err.Error(), "level") {
		t.Errorf("got %v, want an error about the feature level", err)
	}
}
