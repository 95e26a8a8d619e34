package trust

import (
	"net"
	"sync"
	"sync/atomic"
)

const (
	// maxRecord is what TLS puts in one record, and so hands to the system at a time.
	maxRecord = 16 << 10
	// maxGathered bounds what is copied to save calls of the system: beyond it there is little to save.
	maxGathered = 256 << 10
	// readAhead is what a socket is asked for that has more than TLS wants at a time.
	readAhead = 128 << 10
)

// gathered is the socket below a TLS connection. TLS writes and reads record by record, and a call
// of the system for each costs as much as its encryption. So the records of one long Write leave
// together, and those that wait in the socket are read together.
type gathered struct {
	net.Conn
	// unbuffered turns off gathering and reading ahead, because an anonymous client could hold their
	// buffers for ever.
	unbuffered atomic.Bool

	long sync.Mutex // one long Write at a time

	mu   sync.Mutex // what TLS answers by itself may come between
	held *[]byte    // nil: nothing is held back
	err  error      // of records that TLS takes for sent: none may follow them

	// Those of reading, of which TLS does one at a time.
	more  bool    // the socket had more than the last Read took
	ahead *[]byte // nil: nothing was read ahead, as on every idle connection
	rest  []byte  // of ahead
}

var (
	gatherings = sync.Pool{New: func() any { b := make([]byte, 0, maxRecord<<2); return &b }}
	aheads     = sync.Pool{New: func() any { b := make([]byte, readAhead); return &b }}
)

// Write implements net.Conn, for TLS.
func (g *gathered) Write(b []byte) (int, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case g.err != nil:
		return 0, g.err
	case g.held == nil:
		return g.Conn.Write(b)
	}
	if len(*g.held)+len(b) > maxGathered {
		if g.send(); g.err != nil {
			return 0, g.err
		}
	}
	*g.held = append(*g.held, b...)
	return len(b), nil
}

// send has what is held leave. The lock is held.
func (g *gathered) send() {
	if len(*g.held) > 0 && g.err == nil {
		_, g.err = g.Conn.Write(*g.held)
	}
	*g.held = (*g.held)[:0]
}

// together carries out a Write of the TLS connection above, and sends its records as one.
func (g *gathered) together(write func([]byte) (int, error), b []byte) (int, error) {
	g.long.Lock()
	defer g.long.Unlock()
	g.mu.Lock()
	g.held = gatherings.Get().(*[]byte)
	g.mu.Unlock()
	n, err := write(b)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.send()
	gatherings.Put(g.held)
	g.held = nil
	if err == nil && g.err != nil {
		return 0, g.err
	}
	return n, err
}

// Read implements net.Conn, for TLS.
func (g *gathered) Read(b []byte) (int, error) {
	if g.ahead == nil {
		if !g.more || len(b) >= readAhead || g.unbuffered.Load() {
			n, err := g.Conn.Read(b)
			g.more = n == len(b) && n > maxRecord/4 // a header alone says nothing
			return n, err
		}
		g.ahead = aheads.Get().(*[]byte)
		n, err := g.Conn.Read(*g.ahead)
		if g.rest, g.more = (*g.ahead)[:n], n > len(b); n == 0 {
			g.forget()
			return 0, err
		} // an error after the last bytes comes again
	}
	n := copy(b, g.rest)
	if g.rest = g.rest[n:]; len(g.rest) == 0 {
		g.forget()
	}
	return n, nil
}

func (g *gathered) forget() {
	aheads.Put(g.ahead)
	g.ahead, g.rest = nil, nil
}
