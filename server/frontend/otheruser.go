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
	answer "github.com/taskraft/taskraft/web/problem"
)

const (
	// otherUserWithin is how long another user's connection lasts at most.
	otherUserWithin = 5 * time.Second
	// maxOtherUsers bounds how many of them there are at a time; more are closed at once.
	maxOtherUsers = 64
)

// ownListener accepts the HTTP connections of one user and of root. Those of others get an answer
// that says so.
type ownListener struct {
	net.Listener
	owner  *localuser.Owner
	log    *slog.Logger
	others *http.Server
	turned *turnedAway
	places chan struct{} // one for each of others' connections
	wg     sync.WaitGroup
}

// listenTo returns l as it is for a nil owner. refused is called with each request of others.
func listenTo(owner *localuser.Owner, l net.Listener, refused func(method, addr string, err error), log *slog.Logger) net.Listener {
	if owner == nil {
		return l
	}
	o := &ownListener{
		Listener: l, owner: owner, log: log, places: make(chan struct{}, maxOtherUsers),
		turned: &turnedAway{addr: l.Addr(), conns: make(chan net.Conn), closed: make(chan struct{})},
	}
	o.others = &http.Server{
		ReadTimeout: otherUserWithin, WriteTimeout: otherUserWithin, ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelDebug),
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			refused(r.Method+" "+r.URL.Path, r.RemoteAddr, errors.New(owner.RejectionText()))
			w.Header().Set("Connection", "close")
			answer.Write(w, answer.Problem{Status: http.StatusForbidden, Reason: reason.OtherUser, Detail: owner.RejectionText()})
		}),
		ConnState: func(_ net.Conn, s http.ConnState) {
			if s == http.StateClosed {
				<-o.places
			}
		},
	}
	o.wg.Go(func() { _ = o.others.Serve(o.turned) }) // it ends with Close alone
	return o
}

// Accept implements net.Listener.
func (o *ownListener) Accept() (net.Conn, error) {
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
		if err != nil || !o.turnAway(c) {
			c.Close()
		}
	}
}

func (o *ownListener) turnAway(c net.Conn) bool {
	select {
	case o.places <- struct{}{}:
	default:
		return false
	}
	select {
	case o.turned.conns <- c:
		return true
	case <-o.turned.closed:
		return false
	}
}

// Close implements net.Listener.
func (o *ownListener) Close() error {
	err := errors.Join(o.Listener.Close(), o.others.Close())
	o.wg.Wait()
	return err
}

// turnedAway is a listener of connections that another one has accepted.
type turnedAway struct {
	addr   net.Addr
	conns  chan net.Conn
	once   sync.Once
	closed chan struct{}
}

// Accept implements net.Listener.
func (t *turnedAway) Accept() (net.Conn, error) {
	select {
	case c := <-t.conns:
		return c, nil
	case <-t.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (t *turnedAway) Close() error {
	t.once.Do(func() { close(t.closed) })
	return nil
}

// Addr implements net.Listener.
func (t *turnedAway) Addr() net.Addr { return t.addr }
