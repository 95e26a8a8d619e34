package clustersim

import (
	"io"
	"net"
	"os"
	"syscall"
	"time"
)

// conn is one end of a connection.
type conn struct {
	net           *network
	local, remote *host
	in, out       *pipe
}

var _ net.Conn = (*conn)(nil)

// reset aborts both directions of the connection at both ends. The caller must hold net.mu.
func (c *conn) reset() {
	c.in.closeWrite(syscall.ECONNRESET)
	c.out.closeWrite(syscall.ECONNRESET)
	c.in.dropInFlight()
	c.out.dropInFlight()
	delete(c.net.conns, c)
}

func (c *conn) Read(b []byte) (int, error) { return c.in.read(b) }

func (c *conn) Write(b []byte) (int, error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	switch {
	case c.in.readClosed:
		return 0, net.ErrClosed
	case c.out.writeClosed || (c.out.readClosed && !c.out.link.cut && !c.remote.poweredOff):
		c.in.reset() // readers must fail too, or gRPC would keep using a dead connection
		return 0, &net.OpError{Op: "write", Net: "tcp", Err: syscall.EPIPE}
	}
	c.out.send(chunk{data: append([]byte(nil), b...)})
	return len(b), nil
}

// Close implements net.Conn. The other end reads the data that was sent, and then EOF.
func (c *conn) Close() error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if c.in.readClosed {
		return net.ErrClosed
	}
	c.in.closeRead()
	c.out.closeWrite(io.EOF)
	delete(c.net.conns, c)
	return nil
}

func (c *conn) LocalAddr() net.Addr                { return addr(c.local.addr) }
func (c *conn) RemoteAddr() net.Addr               { return addr(c.remote.addr) }
func (c *conn) SetDeadline(t time.Time) error      { return c.SetReadDeadline(t) }
func (c *conn) SetWriteDeadline(_ time.Time) error { return nil }

func (c *conn) SetReadDeadline(t time.Time) error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.in.deadline = t
	c.in.wake()
	return nil
}

// pipe is one direction of a connection. net.mu guards it.
type pipe struct {
	net             *network
	link            *link
	queue           []chunk
	wakeup          chan struct{}
	deadline        time.Time
	writeClosed     bool // the last chunk carries EOF or an error
	readClosed      bool // the reader has closed the pipe
	carriesSnapshot bool // a snapshot is being sent
	wasReset        bool // the reader knows that the connection was reset
}

// chunk is the data of one write, or the error that ends the stream.
type chunk struct {
	arrival time.Time
	data    []byte
	err     error
}

// newPipe opens a pipe on a link. The caller must hold net.mu.
func newPipe(n *network, l *link) *pipe {
	p := &pipe{net: n, link: l, wakeup: make(chan struct{}, 1)}
	l.pipes[p] = struct{}{}
	return p
}

func (p *pipe) wake() {
	select {
	case p.wakeup <- struct{}{}:
	default:
	}
}

func (p *pipe) send(c chunk) {
	c.arrival = p.net.arrivalTime(p.link)
	p.carriesSnapshot = p.carriesSnapshot || (len(c.data) > 0 && c.data[0] == rpcInstallSnapshot)
	if p.carriesSnapshot && p.net.rng.Float64() < p.link.stallRate {
		c.arrival = c.arrival.Add(2*time.Second + time.Duration(p.net.rng.Int64N(int64(8*time.Second))))
	}
	if len(c.data) > mtuBlackHoleBytes && c.arrival.Before(p.link.narrowUntil) {
		c.arrival = p.link.narrowUntil
	}
	if n := len(p.queue); n > 0 && c.arrival.Before(p.queue[n-1].arrival) {
		c.arrival = p.queue[n-1].arrival
	}
	p.queue = append(p.queue, c)
	if len(p.queue) == 1 {
		p.wake()
	}
}

// closeWrite queues err behind the data that was already sent.
func (p *pipe) closeWrite(err error) {
	if !p.writeClosed {
		p.writeClosed = true
		p.send(chunk{err: err})
	}
}

// closeRead closes the reading side, and discards unread data.
func (p *pipe) closeRead() {
	p.readClosed, p.queue = true, nil
	delete(p.link.pipes, p)
	p.wake()
}

// reset makes reads fail with ECONNRESET, regardless of the state of the link.
func (p *pipe) reset() {
	p.wasReset = true
	p.wake()
}

// resend simulates a retransmission, so that no queued chunk arrives before the given time.
func (p *pipe) resend(at time.Time) {
	for i := range p.queue {
		if p.queue[i].arrival.Before(at) {
			p.queue[i].arrival = at
		}
	}
	p.wake()
}

// dropInFlight discards all chunks but the last, which is the error, and lets that arrive
// immediately.
func (p *pipe) dropInFlight() {
	if n := len(p.queue); n > 0 {
		p.queue = p.queue[n-1:]
		p.queue[0].arrival = time.Now()
	}
	p.wake()
}

func (p *pipe) read(b []byte) (int, error) {
	for {
		n, wait, err := p.tryRead(b)
		if n > 0 || err != nil {
			return n, err
		}
		if wait == 0 {
			<-p.wakeup
			continue
		}
		t := time.NewTimer(wait)
		select {
		case <-p.wakeup:
		case <-t.C:
		}
		t.Stop()
	}
}

// tryRead reads the data that has arrived, or returns how long to wait. A wait of 0 means until the
// next wakeup.
func (p *pipe) tryRead(b []byte) (n int, wait time.Duration, err error) {
	p.net.mu.Lock()
	defer p.net.mu.Unlock()
	now := time.Now()
	switch {
	case p.readClosed:
		return 0, 0, net.ErrClosed
	case p.wasReset:
		return 0, 0, &net.OpError{Op: "read", Net: "tcp", Err: syscall.ECONNRESET}
	case !p.deadline.IsZero() && !now.Before(p.deadline):
		return 0, 0, os.ErrDeadlineExceeded
	}
	for n < len(b) && len(p.queue) > 0 && !p.isBlocked() && !now.Before(p.queue[0].arrival) {
		c := &p.queue[0]
		if c.err != nil {
			if n == 0 {
				return 0, 0, c.err
			}
			return n, 0, nil
		}
		k := copy(b[n:], c.data)
		n, c.data = n+k, c.data[k:]
		if len(c.data) == 0 {
			p.queue = p.queue[1:]
		}
	}
	if len(p.queue) > 0 && !p.isBlocked() {
		wait = max(p.queue[0].arrival.Sub(now), 1)
	}
	if !p.deadline.IsZero() && (wait == 0 || p.deadline.Sub(now) < wait) {
		wait = p.deadline.Sub(now)
	}
	return n, wait, nil
}

// isBlocked reports whether the link lets nothing arrive. A reset by the reader's own host does not
// depend on the link.
func (p *pipe) isBlocked() bool { return p.link.cut }
