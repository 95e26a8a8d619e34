package trust

import (
	"net"
	"sync"
	"sync/atomic"
)

const (
	// maxRecordBytes is the maximum payload of a TLS record. TLS makes one system call per record.
	maxRecordBytes = 16 << 10
	// maxBatchBytes limits how much is copied to save system calls. Larger batches gain little.
	maxBatchBytes = 256 << 10
	// readAheadBytes is the size of a read from a socket that has more data than TLS has requested.
	readAheadBytes = 128 << 10
)

// batchingConn is the socket below a TLS connection. TLS writes and reads one record at a time, and
// a system call per record costs as much as the encryption. batchingConn therefore sends the
// records of one long Write together, and reads the records that wait in the socket together.
type batchingConn struct {
	net.Conn
	// unbuffered disables batching and read-ahead, because an anonymous client could hold their
	// buffers indefinitely.
	unbuffered atomic.Bool

	batchMu sync.Mutex // serializes calls of writeBatched

	mu    sync.Mutex // guards batch and err, because TLS also sends records on its own
	batch *[]byte    // nil outside writeBatched
	// err is the error with which a batch failed to be sent. All later writes return it, because
	// TLS believes that the lost records were sent.
	err error

	// The remaining fields are for reading, which TLS serializes.
	moreAvailable bool    // the socket probably has more data than the last Read took
	readBuf       *[]byte // nil if nothing was read ahead, as on every idle connection
	unread        []byte  // the part of readBuf that has not been returned yet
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
		c.flushLocked()
		if c.err != nil {
			return 0, c.err
		}
	}
	*c.batch = append(*c.batch, b...)
	return len(b), nil
}

// flushLocked sends the batch. The caller must hold mu.
func (c *batchingConn) flushLocked() {
	if len(*c.batch) > 0 && c.err == nil {
		_, c.err = c.Conn.Write(*c.batch)
	}
	*c.batch = (*c.batch)[:0]
}

// writeBatched calls write, the Write method of the TLS connection above, and sends the resulting
// records in batches.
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
			c.moreAvailable = n == len(b) && n > maxRecordBytes/4 // filling a small buffer is no sign of more data
			return n, err
		}
		c.readBuf = readBufPool.Get().(*[]byte)
		n, err := c.Conn.Read(*c.readBuf)
		c.unread, c.moreAvailable = (*c.readBuf)[:n], n > len(b)
		if n == 0 {
			c.releaseReadBuf()
			return 0, err
		} // an error that came with data recurs on the next read
	}
	n := copy(b, c.unread)
	c.unread = c.unread[n:]
	if len(c.unread) == 0 {
		c.releaseReadBuf()
	}
	return n, nil
}

func (c *batchingConn) releaseReadBuf() {
	readBufPool.Put(c.readBuf)
	c.readBuf, c.unread = nil, nil
}
