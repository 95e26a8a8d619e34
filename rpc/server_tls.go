package rpc

import (
	"net"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"

	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/reason"
)

// handshakeTimeout is how long a connection to a master with a cluster key may take from its first
// byte to its first HTTP/2 frame. By default gRPC would wait for two minutes.
const handshakeTimeout = 5 * time.Second

// tlsReadBufferBytes is the size of gRPC's read buffer for each connection, which even an idle
// connection keeps. It is small because TLS has a buffer of its own.
const tlsReadBufferBytes = 4 << 10

// negotiateHandshake is ServerHandshake for a master with a negotiator, which detects whether the connection
// uses TLS.
func (l *connLimiter) negotiateHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if err := raw.SetDeadline(time.Now().Add(handshakeTimeout)); err != nil { // gRPC clears the deadline after the handshake
		return nil, nil, err
	}
	release := func() {}
	conn, err := l.negotiator.AcceptPaced(trust.GRPC, raw, func() error {
		releaseSlot, err := l.awaitSlot(raw)
		if err != nil {
			return err
		}
		release = releaseSlot
		return raw.SetDeadline(time.Now().Add(handshakeTimeout)) // the wait for a slot does not count against the client
	})
	if err != nil {
		release()
		return nil, nil, err
	}
	var rejection error
	if conn.Refused() {
		rejection = errTLSRequired
	}
	level := credentials.NoSecurity
	if conn.IsTLSAuthenticated() {
		level = credentials.PrivacyAndIntegrity
	}
	info := connInfo{
		AuthInfo: secureInfo{credentials.CommonAuthInfo{SecurityLevel: level}}, release: release, rejection: rejection,
		secure: conn.TLS() != nil, identity: conn.Identity(),
	}
	if !conn.IsAnonymous() {
		return conn, info, nil
	}
	info.metered = newMeteredConn(conn, l.negotiator.Budget())
	return info.metered, info, nil
}

type secureInfo struct{ credentials.CommonAuthInfo }

// AuthType implements credentials.AuthInfo.
func (secureInfo) AuthType() string { return "taskraft" }

var errTLSRequired = statusError(codes.Unauthenticated, reason.TLSOnly, "this cluster requires TLS: connect with a token or the cluster key", nil)
