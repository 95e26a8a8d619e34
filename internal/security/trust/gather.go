package trust

import (
	"net"
	"sync"
	"sync/atomic"
)

const (
	// maxRecordBytes is what TLS puts in one record, and so hands to the system at a time.
	maxRecordBytes = 16 << 10
	// maxBatchBytes bounds what is copied to save calls of the system: beyond it there is little to save.
	maxBatchBytes = 256 << 10
	// readAheadBytes is what a socket is asked for that has more than TLS wants at a time.
	readAheadBytes = 128 << 10
)

// batchingConn is the socket below a TLS connection. TLS writes and reads record by record, and a call
// of the system for each costs as much as its encryption. So the records of one long Write leave
// together, and those that wait in the socket are read together.
type batchingConn struct {
	net.Conn
	// unbuffered turns off gathering and reading ahead, because an anonymous client could hold their
	// buffers for ever.
	unbuffered atomic.Bool

	batchMu sync.Mutex // one long Write at a time

	mu    sync.Mutex // what TLS answers by itself may come between
	batch *[]byte    // nil: nothing is held back
	err   error      // of records that TLS takes for sent: none may follow them

	// Those of reading, of which TLS does one at a time.
	moreAvailable bool    // the socket had more than the last Read took
	readBuf       *[]byte // nil: nothing was read ahead, as on every idle connection
	unread        []byte  // of ahead
}

var (
	batchPool   = sync.Pool{New: func() any { b := make([]byte, 0, maxRecordBytes<<2); return &b }}
	readBufPool = sync.Pool{New: func() any { b := make([]byte, readAheadBytes); return &b }}
)

// Write implements net.Conn, for TLS.
func (c *batchingConn) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.err != nil:
		return 0, c.err
	case c.batch == nil:
		return c.Conn.Write(b)
	}
	if len(*c.batch)+len(b) > maxBatchBytes {
		if c.flushLocked(); c.err != nil {
			return 0, c.err
		}
	}
	*c.batch = append(*c.batch, b...)
	return len(b), nil
}

// flushLocked has what is held leave. The lock is held.
func (c *batchingConn) flushLocked() {
	if len(*c.batch) > 0 && c.err == nil {
		_, c.err = c.Conn.Write(*c.batch)
	}
	*c.batch = (*c.batch)[:0]
}

// writeBatched carries out a Write of the TLS connection above, and sends its records as one.
func (c *batchingConn) writeBatched(write func([]byte) (int, error), b []byte) (int, error) {
	c.batchMu.Lock()
	defer c.batchMu.Unlock()
	c.mu.Lock()
	c.batch = batchPool.Get().(*[]byte)
	c.mu.Unlock()
	n, err := write(b)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.flushLocked()
	batchPool.Put(c.batch)
	c.batch = nil
	if err == nil && c.err != nil {
		return 0, c.err
	}
	return n, err
}

// Read implements net.Conn, for TLS.
func (c *batchingConn) Read(b []byte) (int, error) {
	if c.readBuf == nil {
		if !c.moreAvailable || len(b) >= readAheadBytes || c.unbuffered.Load() {
			n, err := c.Conn.Read(b)
			c.moreAvailable = n == len(b) && n > maxRecordBytes/4 // a header alone says nothing
			return n, err
		}
		c.readBuf = readBufPool.Get().(*[]byte)
		n, err := c.Conn.Read(*c.readBuf)
		if c.unread, c.moreAvailable = (*c.readBuf)[:n], n > len(b); n == 0 {
			c.releaseReadBuf()
			return 0, err
		} // an error after the last bytes comes again
	}
	n := copy(b, c.unread)
	if c.unread = c.unread[n:]; len(c.unread) == 0 {
		c.releaseReadBuf()
	}
	return n, nil
}

func (c *batchingConn) releaseReadBuf() {
	readBufPool.Put(c.readBuf)
	c.readBuf, c.unread = nil, nil
}
