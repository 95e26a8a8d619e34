package tunnel

import (
	"context"
	"net"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	// OpenTimeout limits the time to open a tunnel, because a load balancer may have chosen a hung
	// master.
	OpenTimeout = 4 * time.Second
	// maxChunkBytes is the maximum payload of one message.
	maxChunkBytes = 32 << 10
)

// Stream is either end of ClusterService.Tunnel.
type Stream interface {
	Send(*taskraftv1.TunnelMessage) error
	Recv() (*taskraftv1.TunnelMessage, error)
}

// Relay copies bytes in both directions between a stream and a connection until either fails or
// closes, and then closes the connection. The caller must then close the stream, because a
// goroutine may still be receiving from it.
func Relay(s Stream, conn net.Conn) {
	defer conn.Close()
	go func() {
		defer conn.Close()
		for {
			m, err := s.Recv()
			if err != nil {
				return
			}
			if _, err := conn.Write(m.GetData()); err != nil {
				return
			}
		}
	}()
	buf := make([]byte, maxChunkBytes)
	for {
		n, err := conn.Read(buf)
		if err != nil || s.Send(&taskraftv1.TunnelMessage{Data: buf[:n:n]}) != nil {
			return
		}
	}
}

// open opens a tunnel to the master address to. start must open a stream that closes when its
// context is done. ctx limits only the opening, not the life of the tunnel.
func open(ctx context.Context, to string, start func(context.Context) (Stream, error)) (net.Conn, error) {
	ctx, stopOpening := context.WithTimeout(ctx, OpenTimeout)
	defer stopOpening()
	streamCtx, cancelStream := context.WithCancel(context.Background())
	detach := context.AfterFunc(ctx, cancelStream)
	s, err := start(streamCtx)
	if err == nil {
		_ = s.Send(&taskraftv1.TunnelMessage{To: to}) // Recv returns the error
		_, err = s.Recv()
	}
	if !detach() {
		err = ctx.Err()
	}
	if err != nil {
		cancelStream()
		return nil, err
	}
	local, remote := net.Pipe()
	go func() {
		defer cancelStream()
		Relay(s, remote)
	}()
	return tunnelConn{local, cancelStream}, nil
}

// tunnelConn is the client's end of a tunnel. Closing it also cancels the stream, which may be
// blocked in Send.
type tunnelConn struct {
	net.Conn
	cancelStream context.CancelFunc
}

// Close implements net.Conn.
func (c tunnelConn) Close() error {
	c.cancelStream()
	return c.Conn.Close()
}
