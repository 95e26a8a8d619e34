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

// At most maxNewConns connections are new at a time. A connection is new until its
// first call, but no longer than newConnTimeout, so that idle ones do not block others.
const (
	maxNewConns    = 64
	newConnTimeout = 50 * time.Millisecond
)

// connLimiter accepts new connections only as fast as they are served. A master that
// all clients dial at the same time, because it has started or leads now, has thousands
// of them waiting. Go runs goroutines in the order in which they became ready, those of
// Raft's heartbeats too: behind ten thousand connections heartbeats took up to 0.8 s,
// longer than the leader's lease. A connection that waits here
// costs only a parked goroutine.
//
// It is an implementation of credentials, because wrapped connections of a listener
// would cost gRPC a read buffer for each idle one.
type connLimiter struct {
	credentials.TransportCredentials // none
	gate                             *trust.Negotiator
	owner                            *localuser.Owner // without a gate
	addrs                            addrLimiter      // with a gate
	slots                            chan struct{}
	closed                           chan struct{}
	closeOnce                        sync.Once
}

func newConnLimiter(gate *trust.Negotiator, owner *localuser.Owner) *connLimiter {
	return &connLimiter{
		gate:                 gate,
		owner:                owner,
		TransportCredentials: insecure.NewCredentials(),
		slots:                make(chan struct{}, maxNewConns), closed: make(chan struct{}),
	}
}

// connInfo is a connection's AuthInfo: it carries the connection's slot to the first call.
type connInfo struct {
	credentials.AuthInfo
	release   func() // frees the slot, once
	rejection error  // what every call is told: the connection was let in for that alone; nil: nothing
	secure    bool   // it speaks TLS
	identity  trust.Identity
	metered   *meteredConn // nil: the handshake has authenticated the client, or nobody has to authenticate
}

// ServerHandshake implements credentials.TransportCredentials.
func (l *connLimiter) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if l.gate != nil {
		return l.gateHandshake(conn)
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

// awaitSlot waits until the connection may be new, and returns the function that frees its slot.
func (l *connLimiter) awaitSlot(conn net.Conn) (release func(), _ error) {
	releaseAddr := func() {}
	if l.gate != nil {
		var ok bool
		if releaseAddr, ok = l.addrs.acquire(conn, l.closed); !ok {
			return nil, grpc.ErrServerStopped
		}
	}
	select {
	case l.slots <- struct{}{}:
	case <-l.closed:
		releaseAddr()
		return nil, grpc.ErrServerStopped
	}
	release = sync.OnceFunc(func() {
		<-l.slots
		releaseAddr()
	})
	if isPeerClosed(conn) { // the client gave up while it waited
		release()
		return nil, io.EOF
	}
	time.AfterFunc(newConnTimeout, release)
	return release, nil
}

// Clone implements credentials.TransportCredentials.
func (l *connLimiter) Clone() credentials.TransportCredentials { return l }

// close refuses the connections that still wait.
func (l *connLimiter) close() { l.closeOnce.Do(func() { close(l.closed) }) }

// releaseConnSlot frees the slot of a call's connection: it is no longer new.
func releaseConnSlot(ctx context.Context) {
	if p, ok := peer.FromContext(ctx); ok {
		if c, ok := p.AuthInfo.(connInfo); ok {
			c.release()
		}
	}
}
