package transport

import (
	"cmp"
	"errors"
	"net"
	"time"
)

const (
	// defaultRequestTimeout is the default time limit for reading one incoming request. It is far
	// longer than rpcTimeout, after which the sender has given up anyway.
	defaultRequestTimeout = 30 * time.Second
	// maxReadAheadBytes is how much of the next request a buffered reader may read in advance.
	maxReadAheadBytes = 1 << 20
	// rpcInstallSnapshot is the first byte of the library's InstallSnapshot RPC.
	rpcInstallSnapshot = 2
)

var errTooLarge = errors.New("request too large")

func (p *Port) requestTimeout() time.Duration {
	return cmp.Or(p.cfg.RequestTimeout, defaultRequestTimeout)
}

// boundedConn limits the size and the read time of the requests on an inbound raft connection,
// because the library limits neither. Every request gets its response before the next one is
// decoded, so all bytes that are read between two writes belong to one request. An idle connection
// has no deadline.
//
// A snapshot can have any size and take any time, as long as it does not stall.
type boundedConn struct {
	net.Conn
	port        *Port
	firstByte   byte // the first byte of the current request
	bytesRead   int64
	hasDeadline bool // a read deadline is set
}

func (b *boundedConn) Read(p []byte) (int, error) {
	if b.bytesRead > 0 {
		snapshot := b.firstByte == rpcInstallSnapshot && b.port.incomingSnapshots.Load() > 0
		if b.bytesRead > maxRequestBytes+maxReadAheadBytes && !snapshot {
			return 0, errTooLarge
		}
		if !b.hasDeadline || snapshot {
			b.hasDeadline = true
			// Ignore the error. It means that the connection is closed, so the read below fails
			// too.
			_ = b.SetReadDeadline(time.Now().Add(b.port.requestTimeout()))
		}
	}
	n, err := b.Conn.Read(p)
	if b.bytesRead == 0 && n > 0 {
		b.firstByte = p[0]
	}
	b.bytesRead += int64(n)
	return n, err
}

func (b *boundedConn) Write(p []byte) (int, error) {
	b.bytesRead = 0
	if b.hasDeadline {
		b.hasDeadline = false
		_ = b.SetReadDeadline(time.Time{})
	}
	return b.Conn.Write(p)
}
