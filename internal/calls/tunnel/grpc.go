package tunnel

import (
	"context"
	"net"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// OverGRPC returns a connection to a master's address, through the master that dial connects to. The tunnel has that
// connection to itself, so that it holds up no other, and a load balancer chooses again for each.
func OverGRPC(ctx context.Context, dial func() (*grpc.ClientConn, error), to string) (net.Conn, error) {
	return open(ctx, to, func(streamCtx context.Context) (Stream, error) {
		conn, err := dial()
		if err != nil {
			return nil, err
		}
		context.AfterFunc(streamCtx, func() { conn.Close() })
		return taskraftv1.NewClusterServiceClient(conn).Tunnel(streamCtx)
	})
}
