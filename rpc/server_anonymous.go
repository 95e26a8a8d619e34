package rpc

import (
	"context"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/metadata"

	"github.com/taskraft/taskraft/internal/security/preauth"
	"github.com/taskraft/taskraft/internal/security/trust"
)

// The memory that a call without a valid credential is charged, in addition to its messages.
const (
	// anonymousCallBytes is the estimated fixed memory of one call: its stream, its goroutine, and
	// one partly filled frame buffer.
	anonymousCallBytes = 32 << 10
	// headerFieldBytes is the overhead of one field in the call's metadata.
	headerFieldBytes = 128
)

// maxAnonymousMessageBytes is the largest request of a method that needs no credential. A health check has
// only the name of a service.
const maxAnonymousMessageBytes = 4 << 10

// meteredConn is a connection that charges the memory of its anonymous calls (those without a valid
// credential) to the budget for unauthenticated clients. It is used if the client has presented no
// known certificate, so that each call carries its own credential or none.
//
// A proxy sends authenticated and anonymous calls on one connection. Each anonymous call therefore
// has its own claim on the budget, so that it can be evicted without affecting the other calls.
//
// meteredConn parses the HTTP/2 frames in both directions, because gRPC gives too little control
// over a stream's memory. gRPC has one message size limit for all methods. It also keeps a finished
// stream, with any further input, until the client's flow control lets the response out, and it
// reports neither that input nor the end of the stream.
type meteredConn struct {
	*trust.Conn
	budget  *preauth.Budget
	in, out frameScanner
	// newestStreamID is the stream of the last HEADERS frame that was read. Only gRPC's reading
	// goroutine uses it.
	newestStreamID uint32

	// hasCalls is true while calls is not empty. It is read without mu, so that a connection with
	// only authenticated calls does not take the lock for each frame.
	hasCalls atomic.Bool
	mu       sync.Mutex
	calls    map[uint32]*anonymousCall // by stream ID; nil after Close
}

// anonymousCall is a stream without a valid credential.
type anonymousCall struct {
	memoryClaim *preauth.Claim
	abort       func()
	sizeLimited bool // whether maxAnonymousMessageBytes applies
	// dataBytes is the total size of the DATA frames that the call has received. Only gRPC's
	// reading goroutine uses it.
	dataBytes int
}

func newMeteredConn(conn *trust.Conn, budget *preauth.Budget) *meteredConn {
	return &meteredConn{
		Conn:   conn,
		budget: budget,
		in:     frameScanner{skipBytes: clientPrefaceBytes},
		calls:  make(map[uint32]*anonymousCall),
	}
}

// beginAnonymousCall starts to track a call without a valid credential, whose headers gRPC has just
// read. It charges the call to the memory budget for unauthenticated clients, and returns the
// call's context. A call that is being rejected has no size limit, so that its client receives the
// reason.
func (c *meteredConn) beginAnonymousCall(ctx context.Context, header metadata.MD, rejected bool) context.Context {
	ctx, cancel := context.WithCancel(ctx)
	call := &anonymousCall{sizeLimited: !rejected, abort: func() {
		cancel()
		if c.IsAnonymous() { // a client that never reads would keep a cancelled stream in memory
			c.Close()
		}
	}}
	call.memoryClaim = c.budget.Claim(c.RemoteAddr(), anonymousCallBytes+metadataBytes(header), call.abort)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.calls == nil {
		call.memoryClaim.Release()
		return ctx
	}
	c.calls[c.newestStreamID] = call
	c.hasCalls.Store(true)
	return ctx
}

func metadataBytes(header metadata.MD) int {
	bytes := 0
	for name, values := range header {
		for _, value := range values {
			bytes += headerFieldBytes + len(name) + len(value)
		}
	}
	return bytes
}

// Read implements net.Conn. It stops at the end of a frame, so gRPC's buffer never holds a later
// frame, and newestStreamID is the stream that gRPC is opening.
func (c *meteredConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b[:min(len(b), c.in.untilBoundary())])
	c.in.scan(b[:n], c.frameReceived)
	return n, err
}

// Write implements net.Conn.
func (c *meteredConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.out.scan(b[:n], c.frameSent)
	return n, err
}

func (c *meteredConn) frameReceived(h frameHeader) {
	switch h.kind {
	case frameHeaders:
		c.newestStreamID = h.streamID
	case frameData:
		c.chargeData(h)
	case frameRSTStream:
		c.endCall(h.streamID)
	}
}

func (c *meteredConn) frameSent(h frameHeader) {
	trailers := h.kind == frameHeaders && h.flags&flagEndStream != 0
	if trailers || h.kind == frameRSTStream {
		c.endCall(h.streamID)
	}
}

func (c *meteredConn) chargeData(h frameHeader) {
	if !c.hasCalls.Load() {
		return
	}
	c.mu.Lock()
	call := c.calls[h.streamID]
	c.mu.Unlock()
	if call == nil {
		return
	}
	call.dataBytes += h.payloadBytes
	if call.sizeLimited && call.dataBytes > maxAnonymousMessageBytes {
		call.abort()
	}
	call.memoryClaim.Grow(h.payloadBytes)
}

func (c *meteredConn) endCall(streamID uint32) {
	if !c.hasCalls.Load() {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if call := c.calls[streamID]; call != nil {
		call.memoryClaim.Release()
		delete(c.calls, streamID)
		c.hasCalls.Store(len(c.calls) > 0)
	}
}

// Close implements net.Conn.
func (c *meteredConn) Close() error {
	c.mu.Lock()
	for _, call := range c.calls {
		call.memoryClaim.Release()
	}
	c.calls = nil
	c.mu.Unlock()
	return c.Conn.Close()
}
