package trust

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/netip"
	"sync"
)

// relayProtocol is the protocol of a connection that one master relays for a client, to the gRPC or
// HTTP port of a target master. Its TLS stream carries the client's address, as a length byte and
// text, followed by the client's own connection. The client therefore authenticates as usual, and a
// token's allowlist sees the client's real address.
//
// The relaying master cannot see that authentication, so the target confirms it. Until then, the
// target sends its bytes in chunks, each prefixed with a four-byte big-endian length. A length of
// zero is the confirmation, and the bytes after it have no framing.
const relayProtocol Service = "taskraft-relay/2"

const chunkHeaderBytes = 4

// Relay connects to a target master on behalf of a client. dial opens the connection to the
// target's port, and client is the client's address.
//
// The callback authenticated runs once the target has authenticated the client. Normally the
// returned connection's Read calls it. If the target has no cluster key, Relay calls it
// immediately. Whichever of the two calls it also returns its error.
func (n *Negotiator) Relay(ctx context.Context, client netip.AddrPort, dial func(context.Context) (net.Conn, error), authenticated func() error) (net.Conn, error) {
	conn, err := n.Dial(ctx, relayProtocol, dial)
	if err != nil {
		return nil, err
	}
	c, ok := conn.(*Conn)
	secured := ok && c.TLS() != nil
	if secured {
		text, _ := client.MarshalText() // it cannot fail
		_, err = conn.Write(append([]byte{byte(len(text))}, text...))
	}
	switch {
	case err != nil:
	case secured:
		c.batcher.unbuffered.Store(true)
		conn = &relayerConn{Conn: c, onAuthenticated: authenticated}
	default:
		err = authenticated()
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
}

// relayerConn is the relaying master's end of a relay.
type relayerConn struct {
	*Conn
	onAuthenticated func() error
	authConfirmed   bool
	chunkRemaining  int // bytes of the current chunk that have not been read
}

// Read implements net.Conn.
func (r *relayerConn) Read(b []byte) (int, error) {
	if !r.authConfirmed && r.chunkRemaining == 0 {
		if err := r.readChunkHeader(); err != nil {
			return 0, err
		}
	}
	if r.authConfirmed {
		return r.Conn.Read(b)
	}
	n, err := r.Conn.Read(b[:min(len(b), r.chunkRemaining)])
	r.chunkRemaining -= n
	return n, err
}

func (r *relayerConn) readChunkHeader() error {
	var header [chunkHeaderBytes]byte
	if _, err := io.ReadFull(r.Conn, header[:]); err != nil {
		return err
	}
	r.chunkRemaining = int(binary.BigEndian.Uint32(header[:]))
	if r.chunkRemaining > 0 {
		return nil
	}
	r.authConfirmed = true
	r.batcher.unbuffered.Store(false)
	return r.onAuthenticated()
}

// acceptRelayed accepts the client's connection that another master relays inside outer. In the
// memory budget for unauthenticated clients, the inner connection replaces the outer one, and is
// counted under the client's address.
func (n *Negotiator) acceptRelayed(service Service, outer *Conn) (*Conn, error) {
	client, err := readClientAddr(outer)
	if err != nil {
		outer.Close()
		return nil, err
	}
	inner := outer.preauthConn.Replace(&relayedConn{Conn: outer, client: net.TCPAddrFromAddrPort(client), authUnconfirmed: true})
	c, err := n.acceptAdmitted(service, inner, nil)
	if err != nil {
		outer.Close()
	}
	return c, err
}

func readClientAddr(outer *Conn) (client netip.AddrPort, _ error) {
	if outer.peer.Role != Master {
		return client, errors.New("only a master can relay a connection")
	}
	length := make([]byte, 1)
	if _, err := io.ReadFull(outer, length); err != nil {
		return client, err
	}
	text := make([]byte, length[0])
	if _, err := io.ReadFull(outer, text); err != nil {
		return client, err
	}
	err := client.UnmarshalText(text)
	return client, err
}

// relayedConn is the target master's end of a relay. Its remote address is the client's.
type relayedConn struct {
	*Conn
	client net.Addr

	writeMu sync.Mutex
	// authUnconfirmed means that the relaying master still awaits the confirmation that the client
	// has authenticated. Until then, each write is sent as a length-prefixed chunk.
	authUnconfirmed bool
}

// RemoteAddr implements net.Conn.
func (r *relayedConn) RemoteAddr() net.Addr { return r.client }

// Write implements net.Conn.
func (r *relayedConn) Write(b []byte) (int, error) {
	r.writeMu.Lock()
	defer r.writeMu.Unlock()
	if !r.authUnconfirmed || len(b) == 0 {
		return r.Conn.Write(b)
	}
	chunk := binary.BigEndian.AppendUint32(nil, uint32(len(b)))
	n, err := r.Conn.Write(append(chunk, b...))
	return max(0, n-chunkHeaderBytes), err
}

// confirmAuthentication tells the relaying master that the client has authenticated.
func (r *relayedConn) confirmAuthentication() {
	r.writeMu.Lock()
	defer r.writeMu.Unlock()
	r.batcher.unbuffered.Store(false)
	if !r.authUnconfirmed {
		return
	}
	r.authUnconfirmed = false
	// A chunk of length zero is the confirmation. Its error can be ignored, because TLS returns it
	// from the next Write too.
	_, _ = r.Conn.Write(make([]byte, chunkHeaderBytes))
}
