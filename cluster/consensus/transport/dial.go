package transport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
)

// Redirect sends all later dials of a server to addr, regardless of the address that they specify.
// That is safe for any address, because the handshake verifies the callee's identity.
func (p *Port) Redirect(serverID, addr string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.redirects[serverID] = addr
}

// AddrOf returns the address at which the peer is dialed, after any Redirect.
func (p *Port) AddrOf(to Peer) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return cmp.Or(p.redirects[to.ID], to.Addr)
}

// dial connects to a peer, and performs the caller's side of the handshake. It wraps network
// errors, so that errors.Is can match them.
func (p *Port) dial(ctx context.Context, kind Kind, to Peer) (*conn, helloReply, error) {
	to.Addr = p.AddrOf(to)
	p.mu.Lock()
	h := hello{
		kind: kind, cluster: p.clusterID, caller: p.serverID, callee: to.ID,
		boot: p.cfg.Boot, addr: p.cfg.Advertise,
	}
	err := p.checkOpen()
	p.mu.Unlock()
	if err != nil {
		return nil, helloReply{}, err
	}
	if kind != KindIdentify && h.caller == "" {
		return nil, helloReply{}, ErrNotAdopted
	}
	ctx, cancel := context.WithTimeout(ctx, p.cfg.HandshakeTimeout)
	defer cancel()
	nc, err := p.cfg.Dial(ctx, to.Addr)
	if err != nil {
		return nil, helloReply{}, fmt.Errorf("dial %s: %w", to, err)
	}
	c, err := p.track(nc, false)
	if err != nil {
		return nil, helloReply{}, err
	}
	a, err := p.clientHandshake(ctx, c, h)
	if err == nil {
		err = p.checkHelloReply(h, to, a)
	}
	if err == nil {
		err = p.checkOwner(c, kind, to)
	}
	if err != nil {
		c.Close()
		if refused, ok := errors.AsType[*RefusedError](err); ok {
			p.cfg.OnRefused(refused)
		}
		return nil, a, err
	}
	p.mu.Lock()
	c.kind, c.peer = kind, Caller{ID: a.server, Boot: a.boot, Addr: to.Addr}
	p.mu.Unlock()
	return c, a, nil
}

// checkOwner rejects a connection to another user's process that is listening at a master's
// address. It runs after the handshake, when that process has accepted the connection and the
// kernel knows its owner.
func (p *Port) checkOwner(c *conn, kind Kind, to Peer) error {
	if own, err := p.cfg.Owner.Owns(c.Conn); own || err != nil {
		return err
	}
	return &RefusedError{Kind: kind, Peer: to, Reason: OtherUser, ServerID: "a program of another user listens there"}
}

// clientHandshake sends the hello and reads the reply. It aborts when ctx is done.
func (p *Port) clientHandshake(ctx context.Context, c *conn, h hello) (helloReply, error) {
	stop := context.AfterFunc(ctx, func() { c.Conn.Close() })
	err := h.write(c)
	var a helloReply
	if err == nil {
		a, err = readHelloReply(c)
	}
	if !stop() {
		return a, fmt.Errorf("handshake with %s: %w", c.RemoteAddr(), context.Cause(ctx))
	}
	if err != nil {
		return a, fmt.Errorf("handshake with %s: %w", c.RemoteAddr(), err)
	}
	return a, nil
}

// checkHelloReply verifies that the reply accepts the connection, and comes from the expected
// server. The callee has made the same check, but both sides check so that neither depends on the
// other's version.
func (p *Port) checkHelloReply(h hello, to Peer, a helloReply) error {
	reason := a.reason
	if reason == 0 && h.kind != KindIdentify {
		switch {
		case a.cluster != h.cluster:
			reason = WrongCluster
		case a.server != to.ID:
			reason = WrongServer
		}
	}
	if reason == 0 {
		return nil
	}
	return &RefusedError{Kind: h.kind, Peer: to, Reason: reason, ClusterID: a.cluster, ServerID: a.server, Boot: a.boot}
}
