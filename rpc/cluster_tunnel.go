package rpc

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/calls/tunnel"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Limits on the tunnels that a master relays concurrently. Tunnels to HTTP ports serve only a few
// CLI commands, and must leave capacity on those ports for the requests that this master forwards.
// A tunnel counts once its client has authenticated.
const (
	maxTunnels     = 10_000
	maxHTTPTunnels = 64
)

// Estimates of the memory that a tunnel over a WebSocket uses. They are charged to the budget for
// unauthenticated connections, until the client has authenticated inside the tunnel.
//
// The memory is charged in two stages. In a burst of reconnects, most tunnels are waiting for the
// destination master's handshake, and have no buffers yet.
const (
	// relayDialBytes is the estimated memory of the connection to the destination master.
	relayDialBytes = 16 << 10
	// relayCopyBytes is the estimated memory of the goroutines that copy the tunnel's data, and of
	// their buffers.
	relayCopyBytes = 64 << 10
)

// tunnelState is the state that all Tunnel calls share.
type tunnelState struct {
	listenAddr       atomic.Pointer[string] // the address of this master's gRPC listener
	numOpen, numHTTP atomic.Int64
}

// checkCapacity returns an error if one more tunnel would exceed a limit.
func (t *tunnelState) checkCapacity(toHTTP bool) error {
	return checkTunnelCounts(t.numOpen.Load()+1, t.numHTTP.Load()+1, toHTTP)
}

// add adds delta to the number of open tunnels (client connections that this master relays), and
// also to the number of HTTP tunnels if toHTTP is set. It returns an error if a new count exceeds
// its limit. The counts change in either case.
func (t *tunnelState) add(delta int64, toHTTP bool) error {
	var http int64
	if toHTTP {
		http = t.numHTTP.Add(delta)
	}
	return checkTunnelCounts(t.numOpen.Add(delta), http, toHTTP)
}

func checkTunnelCounts(open, http int64, toHTTP bool) error {
	switch {
	case open > maxTunnels:
		return tooManyTunnelsError(maxTunnels)
	case toHTTP && http > maxHTTPTunnels:
		return tooManyTunnelsError(maxHTTPTunnels)
	}
	return nil
}

// Tunnel connects the caller to a port of a master. It grants no permissions, because the
// destination master authenticates the caller.
func (s *Server) Tunnel(stream grpc.BidiStreamingServer[taskraftv1.TunnelMessage, taskraftv1.TunnelMessage]) error {
	ctx := stream.Context()
	// Authenticate the caller only if the call arrived on the gRPC port, where a single connection
	// could open thousands of tunnels. Over a WebSocket no credential is required, because a proxy
	// in between would see it.
	if grpc.ServerTransportStreamFromContext(ctx) != nil {
		if _, err := s.identify(ctx, metadata.ValueFromIncomingContext(ctx, authorizationHeader)); err != nil {
			return s.rejectCall(ctx, taskraftv1.ClusterService_Tunnel_FullMethodName, err)
		}
	}
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	to := first.GetTo()
	toHTTP := false
	switch listenAddr := s.tunnels.listenAddr.Load(); {
	case listenAddr != nil && (to == "" || to == s.node.GRPCAddress()): // a master may be unable to reach its own advertised address
		to = *listenAddr
	case to != "" && slices.Contains(s.grpcAddresses(), to):
	case to != "" && slices.Contains(s.memberAddresses((*fsmpb.SetMember).GetHttp), to):
		toHTTP = true
	default:
		return invalidFieldError("to", quoted(to)+" is not the gRPC or HTTP address of a master")
	}
	if err := s.tunnels.checkCapacity(toHTTP); err != nil {
		return err
	}
	socket := trust.AnonymousConn(ctx)
	if socket != nil {
		socket.Charge(relayDialBytes)
	}
	counted := false
	defer func() {
		if counted {
			// Ignore the error, which could only mean that the remaining tunnels exceed a limit.
			_ = s.tunnels.add(-1, toHTTP)
		}
	}()
	conn, err := s.relayTo(ctx, to, func() error {
		if socket != nil {
			socket.MarkAuthenticated()
		}
		counted = true
		return s.tunnels.add(1, toHTTP)
	})
	if err != nil {
		return statusError(codes.Unavailable, reason.NoLeader, fmt.Sprintf("the relaying master cannot reach the tunnel's destination: %v", err), nil)
	}
	defer conn.Close()
	if socket != nil {
		socket.Charge(relayCopyBytes)
	}
	defer context.AfterFunc(s.stopping, func() { conn.Close() })()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if err := stream.Send(new(taskraftv1.TunnelMessage)); err != nil {
		return err
	}
	tunnel.Relay(stream, conn)
	return nil
}

// relayTo connects to addr on behalf of the caller. See trust.Negotiator.Relay for the
// authenticated callback.
func (s *Server) relayTo(ctx context.Context, addr string, authenticated func() error) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, tunnel.OpenTimeout/2)
	defer cancel()
	client, _ := netip.ParseAddrPort(remoteAddr(ctx)) // a parse error leaves the zero address, which is on no allowlist
	return s.cfg.Negotiator.Relay(ctx, client, func(ctx context.Context) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}, authenticated)
}

func tooManyTunnelsError(limit int) error {
	return statusError(codes.ResourceExhausted, reason.Overloaded, fmt.Sprintf("this master has reached its limit of %d such tunnels", limit), nil)
}
