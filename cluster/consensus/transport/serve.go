package transport

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"time"
)

const (
	maxCallsPerConn = 64
	writeTimeout    = 5 * time.Second
)

// Caller identifies the process at the other end of a connection, according to its hello.
type Caller struct {
	// ID is the caller's server id. It is empty for a master that does not belong to a cluster yet.
	ID   string
	Boot string
	// Addr is the host:port that the caller advertises.
	Addr string
}

// Access specifies which callers may call a method.
type Access uint8

// The values of Access. A method with the access Members can be called only by the masters of this
// cluster, over peer connections. A method with the access Anyone can also be called by processes
// that have no server id, and even before this port belongs to a cluster.
const (
	Members Access = iota
	Anyone
)

type handler struct {
	access Access
	call   func(ctx context.Context, from Caller, args []byte) ([]byte, error)
}

// Handle registers f as the handler of a method. Arguments and replies are encoded as JSON, so that
// masters of adjacent versions understand each other. An error reaches the caller as a *RemoteError
// with the error's text.
//
// The context of f is canceled at the caller's deadline, when the connection is closed, and by
// Close. f must then return, because Close waits for it. Handle panics if it is called after
// Listen, or twice for one method.
func Handle[A, R any](p *Port, access Access, method string, f func(ctx context.Context, from Caller, args A) (R, error)) {
	HandleBytes(p, access, method, func(ctx context.Context, from Caller, body []byte) ([]byte, error) {
		var args A
		if err := json.Unmarshal(body, &args); err != nil {
			return nil, fmt.Errorf("decode arguments: %w", err)
		}
		reply, err := f(ctx, from, args)
		if err != nil {
			return nil, err
		}
		return json.Marshal(reply)
	})
}

// HandleBytes is like Handle, for a method that encodes its arguments and its reply itself.
func HandleBytes(p *Port, access Access, method string, f func(ctx context.Context, from Caller, args []byte) ([]byte, error)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, dup := p.handlers[method]; dup || p.state != stateNew || len(method) > maxFieldBytes {
		panic("transport: method " + method + " registered twice, after Listen, or with too long a name")
	}
	p.handlers[method] = handler{access, f}
}

// serveCalls serves the calls on a connection until it is closed.
func (p *Port) serveCalls(c *conn) {
	ctx, cancel := context.WithCancel(p.ctx)
	var calls sync.WaitGroup
	defer calls.Wait()
	defer cancel()
	var writeMu sync.Mutex
	slots := make(chan struct{}, maxCallsPerConn) // when all slots are taken, reading stops, which applies backpressure
	r := bufio.NewReader(c)
	for {
		if _, err := r.Peek(1); err != nil {
			return
		}
		// Ignore the error. It means that the connection is closed, so the read below fails too.
		_ = c.SetReadDeadline(time.Now().Add(p.requestTimeout()))
		f, err := readCallFrame(r)
		_ = c.SetReadDeadline(time.Time{})
		if err != nil || f.kind != frameCall {
			return
		}
		select {
		case slots <- struct{}{}:
		case <-ctx.Done():
			return
		}
		calls.Go(func() {
			defer func() { <-slots }()
			b := p.handleCall(ctx, c, f)
			writeMu.Lock()
			defer writeMu.Unlock()
			_ = c.SetWriteDeadline(time.Now().Add(writeTimeout))
			if _, err := c.Write(b); err != nil {
				c.Close() // a partial frame may have been written
			}
		})
	}
}

// handleCall runs one call, and returns the encoded response frame.
func (p *Port) handleCall(ctx context.Context, c *conn, f frame) []byte {
	response := frame{kind: frameReply, callNumber: f.callNumber}
	h, ok := p.handlers[f.method]
	if !ok || (h.access != Anyone && c.kind != KindPeer) {
		response.kind = frameUnknown
		response.body = []byte("no such method for this caller")
	} else {
		if f.timeout > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, f.timeout)
			defer cancel()
		}
		body, err := h.call(ctx, c.peer, f.body)
		switch {
		case err != nil && ctx.Err() != nil:
			response.kind, body = frameExpired, nil
		case err != nil:
			response.kind, body = frameError, []byte(err.Error())
			body = body[:min(len(body), MaxCallBytes)]
		}
		response.body = body
	}
	b, err := response.encode()
	if err != nil { // the reply is too large
		b, _ = frame{kind: frameError, callNumber: f.callNumber, body: []byte(err.Error())}.encode()
	}
	return b
}
