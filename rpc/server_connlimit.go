package rpc

import (
	"context"
	"io"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/peer"

	"github.com/taskraft/taskraft/internal/security/localuser"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/reason"
)

// At most maxNewConns connections are new at a time. A connection counts as new until its first
// call, but for no longer than newConnTimeout, so that idle connections do not block others.
const (
	maxNewConns    = 64
	newConnTimeout = 50 * time.Millisecond
)

// connLimiter admits new connections only as fast as they are served. When a master starts or
// becomes the leader, all clients dial it at the same time, and thousands of connections wait. Go
// runs goroutines in the order in which they became ready, including those of Raft's heartbeats.
// Behind ten thousand connections, heartbeats were measured to take up to 0.8 s, which is longer
// than the leader's lease. A connection that waits in the limiter costs only a parked goroutine.
//
// connLimiter implements transport credentials instead of wrapping the listener, because gRPC would
// keep a read buffer for each idle wrapped connection.
type connLimiter struct {
	// TransportCredentials performs the plaintext handshake if there is no negotiator.
	credentials.TransportCredentials
	negotiator *trust.Negotiator
	// owner is the only local user, besides root, whose connections are served. It applies only if
	// the master has no cluster key, and so no negotiator.
	owner *localuser.Owner
	// addrs limits the new connections of each IP address. It applies only if the master has a
	// cluster key, and so a negotiator.
	addrs        addrLimiter
	newConnSlots chan struct{}
	closed       chan struct{}
	closeOnce    sync.Once
}

func newConnLimiter(negotiator *trust.Negotiator, owner *localuser.Owner) *connLimiter {
	return &connLimiter{
		negotiator:           negotiator,
		owner:                owner,
		TransportCredentials: insecure.NewCredentials(),
		newConnSlots:         make(chan struct{}, maxNewConns), closed: make(chan struct{}),
	}
}

// connInfo is a connection's AuthInfo. It carries the results of the handshake and the connection's
// connLimiter slot to the calls.
type connInfo struct {
	credentials.AuthInfo
	release   func() // frees the slot; safe to call repeatedly
	rejection error  // If rejection is not nil, the connection was accepted only to return this error to every call.
	secure    bool   // the connection uses TLS
	identity  trust.Identity
	// metered accounts for the memory of the connection's unauthenticated calls. It is nil if the
	// handshake has authenticated the client, or if the cluster requires no authentication.
	metered *meteredConn
}

// ServerHandshake implements credentials.TransportCredentials.
func (l *connLimiter) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if l.negotiator != nil {
		return l.negotiateHandshake(conn)
	}
	release, err := l.awaitSlot(conn)
	if err != nil {
		return nil, nil, err
	}
	isOwner, err := l.owner.Owns(conn)
	if err != nil {
		release()
		return nil, nil, err
	}
	var rejection error
	if !isOwner {
		rejection = statusError(codes.Unauthenticated, reason.OtherUser, l.owner.RejectionText(), nil)
	}
	conn, info, err := l.TransportCredentials.ServerHandshake(conn)
	return conn, connInfo{AuthInfo: info, release: release, rejection: rejection}, err
}

// awaitSlot waits for a slot for a new connection, and returns the function that frees the slot.
func (l *connLimiter) awaitSlot(conn net.Conn) (release func(), _ error) {
	releaseAddr := func() {}
	if l.negotiator != nil {
		var ok bool
		if releaseAddr, ok = l.addrs.acquire(conn, l.closed); !ok {
			return nil, grpc.ErrServerStopped
		}
	}
	select {
	case l.newConnSlots <- struct{}{}:
	case <-l.closed:
		releaseAddr()
		return nil, grpc.ErrServerStopped
	}
	release = sync.OnceFunc(func() {
		<-l.newConnSlots
		releaseAddr()
	})
	if isPeerClosed(conn) { // the client disconnected while it waited
		release()
		return nil, io.EOF
	}
	time.AfterFunc(newConnTimeout, release)
	return release, nil
}

// Clone implements credentials.TransportCredentials.
func (l *connLimiter) Clone() credentials.TransportCredentials { return l }

// close rejects the connections that are still waiting.
func (l *connLimiter) close() { l.closeOnce.Do(func() { close(l.closed) }) }

// releaseConnSlot frees the slot of a call's connection, which no longer counts as new.
func releaseConnSlot(ctx context.Context) {
	if p, ok := peer.FromContext(ctx); ok {
		if c, ok := p.AuthInfo.(connInfo); ok {
			c.release()
		}
	}
}
