package transport

import (
	"context"
	"errors"
	"io"
	"net"
	"time"
)

// acceptLoop accepts connections until ln is closed.
func (p *Port) acceptLoop(ln net.Listener) {
	backoff := time.NewTimer(0)
	defer backoff.Stop()
	for {
		nc, err := ln.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // Out of file descriptors or memory. That is either temporary, or stops the node elsewhere.
			p.log.Warn("failed to accept raft connection", "err", err)
			backoff.Reset(50 * time.Millisecond)
			select {
			case <-backoff.C:
			case <-p.ctx.Done():
			}
			continue
		}
		c, err := p.track(nc, true)
		if err != nil {
			return
		}
		p.wg.Go(func() {
			if err := p.serverHandshake(c); err != nil {
				p.log.Debug("raft connection refused", "peer", c.RemoteAddr().String(), "err", err)
				c.Close()
				return
			}
			p.serve(c)
		})
	}
}

// serverHandshake performs the server's side of the handshake.
func (p *Port) serverHandshake(c *conn) error {
	if err := c.SetDeadline(time.Now().Add(p.cfg.HandshakeTimeout)); err != nil {
		return err
	}
	h, err := readHello(c)
	if read, ok := errors.AsType[misdirectedError](err); ok {
		serveWrongPort(c, read, p.cfg.HandshakeTimeout)
	}
	var versionErr versionError
	if err != nil && !errors.As(err, &versionErr) {
		return err
	}
	a := helloReply{reason: WrongVersion}
	own, ownErr := p.cfg.Owner.Owns(c.Conn)
	switch {
	case ownErr != nil:
		return ownErr
	case !own:
		a = helloReply{reason: OtherUser, server: p.cfg.Owner.RejectionText()}
	case err == nil:
		a = p.admit(c, h)
	}
	if werr := a.write(c); werr != nil {
		return werr
	}
	if a.reason != 0 {
		return &RefusedError{
			Kind: h.kind, Peer: Peer{h.caller, h.addr}, Reason: a.reason,
			ClusterID: a.cluster, ServerID: a.server, Boot: a.boot,
		}
	}
	return c.SetDeadline(time.Time{})
}

// admit decides whether to accept a hello, and returns the reply. If it accepts, it records the
// caller in c.
func (p *Port) admit(c *conn, h hello) helloReply {
	for {
		a, older := p.tryAdmit(c, h)
		if older == nil {
			return a
		}
		if p.isAlive(*older) {
			a.reason = Duplicate
			return a
		}
		p.closeConns(func(c *conn) bool { return c.inbound && c.peer == *older })
	}
}

// tryAdmit decides whether to accept a hello, like admit, unless another process with the caller's
// server id still has connections to this port. In that case it makes no decision, and returns that
// other process in older.
func (p *Port) tryAdmit(c *conn, h hello) (a helloReply, older *Caller) {
	p.mu.Lock()
	defer p.mu.Unlock()
	a = helloReply{cluster: p.clusterID, server: p.serverID, boot: p.cfg.Boot}
	caller := Caller{ID: h.caller, Boot: h.boot, Addr: h.addr}
	switch {
	case h.kind == KindIdentify:
	case p.serverID == "":
		a.reason = NotAdopted
	case h.cluster != p.clusterID:
		a.reason = WrongCluster
	case h.callee != p.serverID || h.caller == "":
		a.reason = WrongServer
	case h.caller == p.serverID && h.boot != p.cfg.Boot: // a clone of this master
		a.reason = Duplicate
	case h.kind == KindRaft && p.raft == nil:
		a.reason = NotReady
	default:
		for o := range p.conns {
			if o.inbound && o.kind != 0 && o.kind != KindIdentify && o.peer.ID == h.caller && o.peer.Boot != h.boot {
				other := o.peer
				return a, &other
			}
		}
	}
	if a.reason == 0 {
		c.kind, c.peer = h.kind, caller
		if h.kind == KindRaft {
			c.arrivals = p.arrivalClockFor(h.caller)
		}
	}
	return a, nil
}

// isAlive reports whether a process still responds at its advertised address, with the same boot
// id.
func (p *Port) isAlive(process Caller) bool {
	ctx, cancel := context.WithTimeout(p.ctx, p.cfg.HandshakeTimeout/3)
	defer cancel()
	c, a, err := p.dial(ctx, KindIdentify, Peer{Addr: process.Addr})
	if err != nil {
		return false
	}
	c.Close()
	return a.boot == process.Boot
}

// serve serves an accepted connection until it is closed. A raft connection may be handed over to
// the library instead.
func (p *Port) serve(c *conn) {
	switch c.kind {
	case KindRaft:
		p.serveRaft(c)
	case KindWatch:
		// Neither side ever writes on a watch connection, and it has no deadline.
		_, _ = io.ReadFull(c, make([]byte, 1))
		c.Close()
	case KindPeer, KindIdentify:
		p.serveCalls(c)
		c.Close()
	}
}
