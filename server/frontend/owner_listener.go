package frontend

import (
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/taskraft/taskraft/internal/security/localuser"
	"github.com/taskraft/taskraft/rpc/reason"
	answer "github.com/taskraft/taskraft/server/web/problem"
)

const (
	// otherUserTimeout is the read and write timeout of a connection from another local user.
	otherUserTimeout = 5 * time.Second
	// maxOtherUserConns limits the concurrent connections from other users. Further ones are closed
	// immediately.
	maxOtherUserConns = 64
)

// ownerListener accepts the HTTP connections of one local user and of root. It passes the
// connections of other users to a separate server, which responds with 403 and an explanation.
type ownerListener struct {
	net.Listener
	owner        *localuser.Owner
	log          *slog.Logger
	rejectServer *http.Server
	rejected     *chanListener
	rejectSlots  chan struct{} // a semaphore for the connections of other users
	wg           sync.WaitGroup
}

// restrictToOwner wraps l in an ownerListener, or returns l itself if owner is nil. onReject is
// called for each request from another user.
func restrictToOwner(owner *localuser.Owner, l net.Listener, onReject func(method, addr string, err error), log *slog.Logger) net.Listener {
	if owner == nil {
		return l
	}
	o := &ownerListener{
		Listener: l, owner: owner, log: log, rejectSlots: make(chan struct{}, maxOtherUserConns),
		rejected: &chanListener{addr: l.Addr(), conns: make(chan net.Conn), closed: make(chan struct{})},
	}
	o.rejectServer = &http.Server{
		ReadTimeout: otherUserTimeout, WriteTimeout: otherUserTimeout, ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelDebug),
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			onReject(r.Method+" "+r.URL.Path, r.RemoteAddr, errors.New(owner.RejectionText()))
			w.Header().Set("Connection", "close")
			answer.Write(w, answer.Problem{Status: http.StatusForbidden, Reason: reason.OtherUser, Detail: owner.RejectionText()})
		}),
		ConnState: func(_ net.Conn, s http.ConnState) {
			if s == http.StateClosed {
				<-o.rejectSlots
			}
		},
	}
	o.wg.Go(func() { _ = o.rejectServer.Serve(o.rejected) }) // Serve returns only after Close
	return o
}

// Accept implements net.Listener.
func (o *ownerListener) Accept() (net.Conn, error) {
	for {
		c, err := o.Listener.Accept()
		if err != nil {
			return nil, err
		}
		own, err := o.owner.Owns(c)
		if own && err == nil {
			return c, nil
		}
		if err != nil {
			o.log.Warn("closing a connection whose user cannot be identified", "err", err)
		}
		if err != nil || !o.reject(c) {
			c.Close()
		}
	}
}

// reject passes a connection to the server for other users. It returns false if that server is at
// its limit or closed.
func (o *ownerListener) reject(c net.Conn) bool {
	select {
	case o.rejectSlots <- struct{}{}:
	default:
		return false
	}
	select {
	case o.rejected.conns <- c:
		return true
	case <-o.rejected.closed:
		return false
	}
}

// Close implements net.Listener.
func (o *ownerListener) Close() error {
	err := errors.Join(o.Listener.Close(), o.rejectServer.Close())
	o.wg.Wait()
	return err
}

// chanListener is a net.Listener that receives its connections over a channel, from another
// listener.
type chanListener struct {
	addr   net.Addr
	conns  chan net.Conn
	once   sync.Once
	closed chan struct{}
}

// Accept implements net.Listener.
func (l *chanListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *chanListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

// Addr implements net.Listener.
func (l *chanListener) Addr() net.Addr { return l.addr }
