package transport

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"
)

// unresponsiveTimeout is how long a connection may leave calls unanswered before it is closed, so
// that the next call dials again. After a network partition, TCP alone would keep the connection
// for minutes.
const unresponsiveTimeout = 2 * time.Second

// Call calls a method of a peer, and decodes the result into reply, which is a pointer or nil.
// Calls to one peer share a connection, which is dialed on demand. ctx bounds the dial and the
// wait, and its deadline is sent to the peer. Without a deadline, Call waits until the connection
// is closed.
//
// Call never retries. It can fail with:
//   - ErrConnLost or ctx.Err(), in which case the peer may have executed the call
//   - a *RefusedError, a *RemoteError, ErrNotAdopted or the error of the dial
//
// If this side's port is closed or isolated, the error also matches ErrClosed or ErrIsolated.
func (p *Port) Call(ctx context.Context, to Peer, method string, args, reply any) error {
	body, err := json.Marshal(args)
	if err != nil {
		return fmt.Errorf("encode arguments of %s: %w", method, err)
	}
	answer, err := p.call(ctx, route{Peer: to}, method, body)
	if err != nil || reply == nil {
		return err
	}
	if err := json.Unmarshal(answer, reply); err != nil {
		return fmt.Errorf("decode reply of %s: %w", method, err)
	}
	return nil
}

// CallBulk is like Call, for a HandleBytes method that transfers a lot of data. Bulk calls use a
// separate connection, so that pings and term confirmations never wait behind them.
func (p *Port) CallBulk(ctx context.Context, to Peer, method string, args []byte) ([]byte, error) {
	return p.call(ctx, route{Peer: to, forBulkCalls: true}, method, args)
}

// route identifies one of the connections for calls to a peer.
type route struct {
	Peer
	forBulkCalls bool
}

func (p *Port) call(ctx context.Context, to route, method string, body []byte) ([]byte, error) {
	l, err := p.getCallConn(ctx, to)
	if err != nil {
		return nil, p.withPortState(err)
	}
	answer, err := l.call(ctx, frame{kind: frameCall, method: method, body: body})
	if err == nil && answer.kind == frameExpired {
		err = context.DeadlineExceeded
	}
	if err != nil {
		return nil, fmt.Errorf("call %s of %s: %w", method, to.Peer, p.withPortState(err))
	}
	if answer.kind != frameReply {
		return nil, &RemoteError{Method: method, Message: string(answer.body), Unknown: answer.kind == frameUnknown}
	}
	return answer.body, nil
}

// withPortState wraps err with ErrClosed or ErrIsolated if this side's port is in that state. The
// failure then implies nothing about the peer.
func (p *Port) withPortState(err error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if stateErr := p.checkOpen(); stateErr != nil && !errors.Is(err, stateErr) {
		return fmt.Errorf("%w: %w", stateErr, err)
	}
	return err
}

// callConn is an outgoing connection that multiplexes calls. It may still be dialing.
type callConn struct {
	dialed chan struct{} // closed once c or err is set
	c      *conn
	err    error

	writeMu sync.Mutex // serializes the writing of frames

	mu             sync.Mutex
	lastCallNumber uint64                // the number of the most recent call
	pending        map[uint64]chan frame // a buffered reply channel for each call number, or nil once the connection is closed
	silentSince    time.Time             // the start of the first call that was abandoned since the last reply, or zero
}

// getCallConn returns the connection for a route. The first caller dials, and the others wait for
// that dial.
func (p *Port) getCallConn(ctx context.Context, to route) (*callConn, error) {
	for {
		p.mu.Lock()
		if err := p.checkOpen(); err != nil {
			p.mu.Unlock()
			return nil, err
		}
		l, ok := p.callConns[to]
		if !ok {
			l = &callConn{dialed: make(chan struct{}), pending: map[uint64]chan frame{}}
			p.callConns[to] = l
		}
		p.mu.Unlock()
		if !ok {
			p.connect(ctx, to, l)
			return l, l.err
		}
		select {
		case <-l.dialed:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		if l.err == nil {
			return l, nil
		}
		if !errors.Is(l.err, context.Canceled) && !errors.Is(l.err, context.DeadlineExceeded) {
			return nil, l.err
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		// The dialing caller's context expired, but ours has not, so try again.
	}
}

// connect dials l and starts its reader. On failure, it sets l.err and removes l from the port.
func (p *Port) connect(ctx context.Context, to route, l *callConn) {
	kind := KindPeer
	if to.ID == "" {
		kind = KindIdentify
	}
	l.c, _, l.err = p.dial(ctx, kind, to.Peer)
	if l.err == nil && !p.spawn(func() { p.readReplies(to, l) }) {
		l.c.Close()
		l.err = ErrClosed
	}
	if l.err != nil {
		p.removeCallConn(to, l)
	}
	close(l.dialed)
}

func (p *Port) removeCallConn(to route, l *callConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.callConns[to] == l {
		delete(p.callConns, to)
	}
}

// readReplies delivers replies to their callers until the connection is closed.
func (p *Port) readReplies(to route, l *callConn) {
	defer func() {
		l.c.Close()
		p.removeCallConn(to, l)
		l.mu.Lock()
		defer l.mu.Unlock()
		for _, answer := range l.pending {
			close(answer)
		}
		l.pending = nil
	}()
	r := bufio.NewReader(l.c)
	for {
		f, err := readCallFrame(r)
		if err != nil || f.kind == frameCall {
			return
		}
		l.mu.Lock()
		l.silentSince = time.Time{}
		answer, ok := l.pending[f.callNumber]
		delete(l.pending, f.callNumber)
		l.mu.Unlock()
		if ok {
			answer <- f
		}
	}
}

func (l *callConn) call(ctx context.Context, f frame) (frame, error) {
	start := time.Now()
	answer := make(chan frame, 1)
	l.mu.Lock()
	if l.pending == nil {
		l.mu.Unlock()
		return frame{}, ErrConnLost
	}
	l.lastCallNumber++
	f.callNumber = l.lastCallNumber
	l.pending[f.callNumber] = answer
	l.mu.Unlock()
	if err := l.send(ctx, f); err != nil {
		l.removePending(f.callNumber)
		return frame{}, err
	}
	select {
	case f, ok := <-answer:
		if !ok {
			return frame{}, ErrConnLost
		}
		return f, nil
	case <-ctx.Done():
		l.abandon(f.callNumber, start)
		return frame{}, ctx.Err()
	}
}

func (l *callConn) send(ctx context.Context, f frame) error {
	deadline := time.Now().Add(writeTimeout)
	if d, ok := ctx.Deadline(); ok {
		f.timeout = max(time.Until(d), time.Millisecond)
		if d.Before(deadline) {
			deadline = d
		}
	}
	b, err := f.encode()
	if err != nil {
		return err
	}
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	// A failed write closes the connection that all calls share. A call that has expired while it
	// waited for the lock must therefore not start to write.
	if err := ctx.Err(); err != nil {
		return err
	}
	if !time.Now().Before(deadline) {
		return context.DeadlineExceeded
	}
	if err := l.c.SetWriteDeadline(deadline); err != nil {
		return ErrConnLost
	}
	if _, err := l.c.Write(b); err != nil {
		l.c.Close() // a partial frame may have been written, and readReplies must exit
		return fmt.Errorf("%w: %w", ErrConnLost, err)
	}
	return nil
}

func (l *callConn) removePending(call uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.pending, call)
}

// abandon stops waiting for a call. It closes the connection if calls have been waiting for
// unresponsiveTimeout without any reply.
func (l *callConn) abandon(call uint64, start time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, waiting := l.pending[call]; !waiting {
		return
	}
	delete(l.pending, call)
	if l.silentSince.IsZero() {
		l.silentSince = start
	}
	if time.Since(l.silentSince) >= unresponsiveTimeout {
		l.c.Close()
	}
}
