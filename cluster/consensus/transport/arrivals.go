package transport

import (
	"sync/atomic"
	"time"
)

// arrivalClock records when bytes last arrived on the Raft connections from one master.
type arrivalClock struct {
	since time.Time // when the first connection was admitted
	// last is when bytes last arrived, as an offset in nanoseconds from the time in the field
	// since.
	last atomic.Int64
}

func (a *arrivalClock) record() { a.last.Store(int64(time.Since(a.since))) }

// arrivalClockFor returns a master's arrivalClock, and creates it if necessary. The caller holds
// p.mu.
func (p *Port) arrivalClockFor(serverID string) *arrivalClock {
	a := p.arrivals[serverID]
	if a == nil {
		a = &arrivalClock{since: time.Now()}
		p.arrivals[serverID] = a
	}
	return a
}

// LastHeard returns when bytes last arrived on a Raft connection that a master has opened to
// this one, or the zero time. Unlike Raft's LastContact, it advances while a large entry or a
// snapshot is still being read.
func (p *Port) LastHeard(serverID string) time.Time {
	p.mu.Lock()
	a := p.arrivals[serverID]
	p.mu.Unlock()
	if a == nil {
		return time.Time{}
	}
	return a.since.Add(time.Duration(a.last.Load()))
}

// Read implements net.Conn, and records the arrival for LastHeard.
func (c *conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 && c.arrivals != nil {
		c.arrivals.record()
	}
	return n, err
}
