package tunnel

import (
	"context"
	"net"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// OverGRPC opens a tunnel over a gRPC stream. dial connects to the master that relays the tunnel,
// and the argument to is the address of the destination master. Each tunnel has its own gRPC
// connection, so that it blocks no other tunnel, and so that a load balancer picks a backend for
// each.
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
