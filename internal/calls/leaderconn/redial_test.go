package leaderconn

import (
	"context"
	"net"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/internal/calls/leaderconn/leaderconntest"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// A master whose address does not respond gets a tunnel instead, while calls are waiting for the connection.
func TestACallToOneMasterOutlastsTheReplacementOfItsConnection(t *testing.T) {
	for name, call := range map[string]func(context.Context, grpc.ClientConnInterface) error{
		"unary": func(ctx context.Context, conn grpc.ClientConnInterface) error {
			_, err := taskraftv1.NewTaskServiceClient(conn).GetTask(ctx, &taskraftv1.GetTaskRequest{Id: 1})
			return err
		},
		"stream": func(ctx context.Context, conn grpc.ClientConnInterface) error {
			_, err := taskraftv1.NewClusterServiceClient(conn).WatchLeader(ctx, &taskraftv1.WatchLeaderRequest{})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := leaderconntest.New(t, 1)
			c.Call = echo
			c.Lead(c.Masters[0])
			addr := c.Masters[0].Addr
			var isReachable atomic.Bool
			tracker, err := New(Config{Masters: []string{addr}, Dial: []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
				if !isReachable.Load() {
					<-ctx.Done()
				}
				return new(net.Dialer).DialContext(ctx, "tcp", addr)
			})}})
			if err != nil {
				t.Fatal(err)
			}
			defer tracker.Close()
			conn, err := tracker.Conn(addr)
			if err != nil {
				t.Fatal(err)
			}
			m, result := conn.(*master), make(chan error, 1)
			go func() { result <- call(t.Context(), conn) }()
			eventually(t, "the call", func() bool { return m.pendingCalls.Load() > 0 })
			isReachable.Store(true)
			tracker.mu.Lock()
			m.redial()
			tracker.mu.Unlock()
			if err := <-result; err != nil {
				t.Error(err)
			}
		})
	}
}
