package rpc

import (
	"net"
	"sync"
)

// maxNewPerAddr limits the new connections from one IP address, on masters that have a cluster key.
// The connections of one unauthenticated client then delay each other, and not other clients.
const maxNewPerAddr = maxNewConns / 4

// addrLimiter limits the concurrent new connections of each IP address.
type addrLimiter struct {
	mu    sync.Mutex
	addrs map[string]*addrSlots
}

type addrSlots struct {
	semaphore chan struct{}
	refCount  int // connections that hold or await a slot; guarded by addrLimiter.mu
}

// acquire waits for a slot for the connection's address, and returns a function that the caller
// must call to release it. It returns false if closed is closed first.
func (l *addrLimiter) acquire(conn net.Conn, closed <-chan struct{}) (release func(), ok bool) {
	ip, _, _ := net.SplitHostPort(conn.RemoteAddr().String())
	l.mu.Lock()
	if l.addrs == nil {
		l.addrs = make(map[string]*addrSlots)
	}
	s := l.addrs[ip]
	if s == nil {
		s = &addrSlots{semaphore: make(chan struct{}, maxNewPerAddr)}
		l.addrs[ip] = s
	}
	s.refCount++
	l.mu.Unlock()
	unref := func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		s.refCount--
		if s.refCount == 0 {
			delete(l.addrs, ip)
		}
	}
	select {
	case s.semaphore <- struct{}{}:
		return func() {
			<-s.semaphore
			unref()
		}, true
	case <-closed:
		unref()
		return nil, false
	}
}
