package transport

import (
	"context"
	"errors"
	"io"
	"net"
	"time"
)

// acceptLoop takes connections until ln is closed.
func (p *Port) acceptLoop(ln net.Listener) {
	backoff := time.NewTimer(0)
	defer backoff.Stop()
	for {
		nc, err := ln.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // out of descriptors or memory: it passes, or the node dies of it elsewhere
			p.log.Warn("cannot accept a raft connection", "err", err)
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

// serverHandshake carries out the server's side of the handshake.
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

// admit decides about a hello and, when it accepts, marks c as that caller's.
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

// tryAdmit is one try of admit. A non-nil older is another process of the same
// server id that still has connections here: nothing is decided while it lives.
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
	case h.caller == p.serverID && h.boot != p.cfg.Boot: // a copy of this very master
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

// isAlive asks at a process's own address whether it still runs.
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

// serve runs an accepted connection until it ends; a raft connection is handed over.
func (p *Port) serve(c *conn) {
	switch c.kind {
	case KindRaft:
		p.serveRaft(c)
	case KindWatch:
		// Silent for life: no deadline, nothing written, and the watcher says nothing.
		_, _ = io.ReadFull(c, make([]byte, 1))
		c.Close()
	case KindPeer, KindIdentify:
		p.serveCalls(c)
		c.Close()
	}
}
