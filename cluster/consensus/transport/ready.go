package transport

import (
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"time"
)

// spareConnsPerPeer is how many connections for Raft's RPCs are ready to each member: one for the
// vote, which then carries entries, one for heartbeats and one for the pipeline.
const spareConnsPerPeer = 3

// spareConn is a raft connection that nobody has used yet. Its peer says nothing on it, so a
// read only ends with the connection.
type spareConn struct {
	*conn
	readDone chan struct{} // closed when nobody reads any more
	dead     bool          // valid once over is closed
}

// MaintainSpareConns keeps connections for Raft's RPCs ready to these peers and to no others. Whoever
// stands for election has none else, and the next leader would begin with a handshake for
// each, on machines that are busy with what the old one has left. It returns after one try.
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
				p.log.Debug("no connection ready", "peer", to.ID, "err", err)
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

// addSpareConn adds a connection to those that are ready, until it ends.
func (p *Port) addSpareConn(to Peer, c *conn) bool {
	r := &spareConn{conn: c, readDone: make(chan struct{})}
	p.mu.Lock()
	p.spareConns[to] = append(p.spareConns[to], r)
	p.mu.Unlock()
	return p.spawn(func() {
		_, err := io.ReadFull(c, make([]byte, 1))
		r.dead = !errors.Is(err, os.ErrDeadlineExceeded)
		if r.dead {
			c.Close()
			p.mu.Lock()
			p.spareConns[to] = slices.DeleteFunc(p.spareConns[to], func(o *spareConn) bool { return o == r })
			p.mu.Unlock()
		}
		close(r.readDone)
	})
}

// takeSpareConn returns a connection that is ready and alive, nil if there is none.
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
		_ = r.SetReadDeadline(time.Unix(1, 0)) // one that is closed ends the read as well
		<-r.readDone
		if !r.dead && r.SetReadDeadline(time.Time{}) == nil {
			return r.conn
		}
		r.Close()
	}
}
