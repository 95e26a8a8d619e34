package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"syscall"
	"time"
)

// DeathKind is the way in which the exit of a peer's process was detected.
type DeathKind uint8

// The values of DeathKind.
const (
	// Gone means that the connection was closed, and nothing listens at the address any more.
	Gone DeathKind = iota + 1
	// Restarted means that the connection was closed, and the same server responds from another
	// process.
	Restarted
)

func (k DeathKind) String() string {
	switch k {
	case Gone:
		return "gone"
	case Restarted:
		return "restarted"
	}
	return fmt.Sprintf("how %d", uint8(k))
}

// Death describes the observed exit of a peer's process.
type Death struct {
	Peer Peer
	// Boot is the id that distinguishes the exited process from other runs of the same master.
	Boot string
	How  DeathKind
}

// Watch is an idle connection to another master's process, which detects the exit of that process.
type Watch struct {
	port *Port
	to   Peer
	boot string
	c    *conn
}

// Watch connects to the process of a peer. An error does not mean that the process is dead, because
// only a process that was seen alive can be observed to die.
func (p *Port) Watch(ctx context.Context, to Peer) (*Watch, error) {
	c, a, err := p.dial(ctx, KindWatch, to)
	if err != nil {
		return nil, err
	}
	return &Watch{port: p, to: to, boot: a.boot, c: c}, nil
}

// Boot returns the boot id of the watched process.
func (w *Watch) Boot() string { return w.boot }

// Close closes the watch. It is needed only if Wait is not called, because Wait closes the watch
// when it returns.
func (w *Watch) Close() { w.c.Close() }

// Wait blocks until the process is observed to have died. That requires that its connection ends
// with EOF or a reset, and that a new dial is then refused, or reaches the same server in another
// process. If the same process responds, Wait keeps watching. Anything else, such as the end of
// ctx, this port's isolation, a timeout or a missing route, is an error and not a death.
func (w *Watch) Wait(ctx context.Context) (Death, error) {
	defer func() { w.c.Close() }()
	for {
		if err := w.awaitHangup(ctx); err != nil {
			return Death{}, err
		}
		how, err := w.redial(ctx)
		if err != nil {
			return Death{}, fmt.Errorf("watch %s: %w", w.to, err)
		}
		if how != 0 {
			return Death{Peer: w.to, Boot: w.boot, How: how}, nil
		}
	}
}

// awaitHangup waits until the peer has closed the connection.
func (w *Watch) awaitHangup(ctx context.Context) error {
	c := w.c
	stop := context.AfterFunc(ctx, func() { c.Close() })
	defer stop()
	_, err := io.ReadFull(c, make([]byte, 1))
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err == nil {
		return fmt.Errorf("watch %s: unexpected data", w.to)
	}
	if !isHangup(err) {
		return fmt.Errorf("watch %s: %w", w.to, err)
	}
	return nil
}

// redialTimeout bounds the retries after an inconclusive dial. A dying process may still accept a
// connection, and a restarted process briefly has no identity.
const redialTimeout = 2 * time.Second

// redial dials the peer again, to find out what has happened to its process. If the same process
// responds, redial resumes the watch on the new connection, and returns 0.
func (w *Watch) redial(ctx context.Context) (DeathKind, error) {
	ctx, cancel := context.WithTimeout(ctx, redialTimeout)
	defer cancel()
	backoff := time.Millisecond
	retry := time.NewTimer(0)
	defer retry.Stop()
	for {
		c, a, err := w.port.dial(ctx, KindWatch, w.to)
		if err == nil && a.boot == w.boot {
			w.c.Close()
			w.c = c
			return 0, nil
		}
		if err == nil {
			c.Close()
			return Restarted, nil
		}
		if errors.Is(err, syscall.ECONNREFUSED) {
			return Gone, nil
		}
		if !isHangup(err) && !isNotAdopted(err) {
			return 0, err
		}
		retry.Reset(backoff)
		backoff = min(2*backoff, 20*time.Millisecond)
		select {
		case <-retry.C:
		case <-ctx.Done():
			return 0, err
		}
	}
}

// isHangup reports whether err means that the peer has closed the connection.
func isHangup(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

// isNotAdopted reports whether err means that the dialed process has no identity yet.
func isNotAdopted(err error) bool {
	refused, ok := errors.AsType[*RefusedError](err)
	return ok && refused.Reason == NotAdopted
}
