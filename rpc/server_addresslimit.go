package rpc

import (
	"net"
	"sync"
)

// maxNewPerAddr is how many of the new connections may come from one address where masters
// have a cluster key: those of one stranger wait for each other, and not others for them.
const maxNewPerAddr = maxNewConns / 4

// addrLimiter bounds the new connections of each IP address.
type addrLimiter struct {
	mu    sync.Mutex
	addrs map[string]*addrSlots
}

type addrSlots struct {
	taken    chan struct{}
	refCount int // that have a slot or wait for one; guarded by addrLimiter.mu
}

// acquire waits for a slot of the connection's address until closed is. The caller calls leave.
func (l *addrLimiter) acquire(conn net.Conn, closed <-chan struct{}) (release func(), ok bool) {
	ip, _, _ := net.SplitHostPort(conn.RemoteAddr().String())
	l.mu.Lock()
	if l.addrs == nil {
		l.addrs = make(map[string]*addrSlots)
	}
	s := l.addrs[ip]
	if s == nil {
		s = &addrSlots{taken: make(chan struct{}, maxNewPerAddr)}
		l.addrs[ip] = s
	}
	s.refCount++
	l.mu.Unlock()
	unref := func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if s.refCount--; s.refCount == 0 {
			delete(l.addrs, ip)
		}
	}
	select {
	case s.taken <- struct{}{}:
		return func() {
			<-s.taken
			unref()
		}, true
	case <-closed:
		unref()
		return nil, false
	}
}
