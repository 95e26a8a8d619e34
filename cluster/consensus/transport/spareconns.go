package transport

import (
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"time"
)

// spareConnsPerPeer is how many raft connections are opened in advance to each member: one for the
// vote, which then carries entries, one for heartbeats, and one for the pipeline.
const spareConnsPerPeer = 3

// spareConn is a raft connection that has not been used yet. The peer sends nothing on it, so a
// pending read detects when the connection is closed.
type spareConn struct {
	*conn
	readDone chan struct{} // closed when the pending read has returned
	// broken is set if the pending read has shown that the connection is no longer usable. It is
	// valid once readDone is closed.
	broken bool
}

// MaintainSpareConns opens spare raft connections to the given peers, and closes those to any other
// peers. It makes one attempt, and returns. A follower has no other outgoing raft connections.
// Without spares, a new leader would begin with a handshake for each connection, while the machines
// are busy with the work that the old leader has left.
func (p *Port) MaintainSpareConns(ctx context.Context, peers []Peer) {
	p.mu.Lock()
	for to, conns := range p.spareConns {
		if !slices.Contains(peers, to) {
			for _, r := range conns {
				r.Conn.Close()
			}
			delete(p.spareConns, to)
		}
	}
	p.mu.Unlock()
	for _, to := range peers {
		for p.needsSpareConn(to) {
			c, _, err := p.dial(ctx, KindRaft, to)
			if err != nil {
				p.log.Debug("failed to open spare raft connection", "peer", to.ID, "err", err)
				break
			}
			if !p.addSpareConn(to, c) {
				return
			}
		}
	}
}

func (p *Port) needsSpareConn(to Peer) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.raft != nil && len(p.spareConns[to]) < spareConnsPerPeer
}

// addSpareConn adds c to the spare connections, and removes it again if it is closed. It returns
// false if the port is closed.
func (p *Port) addSpareConn(to Peer, c *conn) bool {
	r := &spareConn{conn: c, readDone: make(chan struct{})}
	p.mu.Lock()
	p.spareConns[to] = append(p.spareConns[to], r)
	p.mu.Unlock()
	return p.spawn(func() {
		_, err := io.ReadFull(c, make([]byte, 1))
		r.broken = !errors.Is(err, os.ErrDeadlineExceeded)
		if r.broken {
			c.Close()
			p.mu.Lock()
			p.spareConns[to] = slices.DeleteFunc(p.spareConns[to], func(o *spareConn) bool { return o == r })
			p.mu.Unlock()
		}
		close(r.readDone)
	})
}

// takeSpareConn removes and returns a live spare connection, or nil if there is none.
func (p *Port) takeSpareConn(to Peer) *conn {
	for {
		p.mu.Lock()
		conns := p.spareConns[to]
		if len(conns) == 0 {
			p.mu.Unlock()
			return nil
		}
		r := conns[len(conns)-1]
		p.spareConns[to] = conns[:len(conns)-1]
		p.mu.Unlock()
		// Interrupt the pending read. If the connection is closed, the read has ended anyway.
		_ = r.SetReadDeadline(time.Unix(1, 0))
		<-r.readDone
		if !r.broken && r.SetReadDeadline(time.Time{}) == nil {
			return r.conn
		}
		r.Close()
	}
}
