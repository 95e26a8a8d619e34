package auth

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"time"
)

const (
	codeService  = "login-code"
	fetchTimeout = 2 * time.Second
	// maxFetches limits the concurrent requests to other masters for login codes that this master
	// does not have. Every wrong code that a browser enters can cause such a request.
	maxFetches = 4
)

// Peers makes and serves calls between masters. *cluster.Node implements it.
type Peers interface {
	HandleCalls(service string, h func(ctx context.Context, request []byte) ([]byte, error))
	CallOthers(ctx context.Context, service string, request []byte) []byte
}

// fetchCode moves a code to this master from the master that created it, because a load balancer
// may send the browser to any master. A code is never on two masters, so it works only once.
// Fetching needs no leader.
func (l *Logins) fetchCode(ctx context.Context, code string) {
	code = normalizeCode(code)
	sum := sha256.Sum256([]byte(code))
	l.mu.Lock()
	_, here := l.codes[sum]
	l.mu.Unlock()
	if here || len(code) != codeLength {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	select {
	case l.fetchSlots <- struct{}{}:
		defer func() { <-l.fetchSlots }()
	case <-ctx.Done():
		return
	}
	reply := l.peers.CallOthers(ctx, codeService, sum[:])
	if s, rest, ok := parseSession(reply); ok && len(rest) == 8 {
		remaining := time.Duration(binary.BigEndian.Uint64(rest))
		l.mu.Lock()
		defer l.mu.Unlock()
		l.codes[sum] = pendingLogin{s, time.Now().Add(remaining)}
	}
}

// serveFetch serves another master's fetchCode. It removes the code, and returns its session and
// its remaining lifetime.
func (l *Logins) serveFetch(_ context.Context, request []byte) ([]byte, error) {
	var sum [sha256.Size]byte
	copy(sum[:], request)
	l.mu.Lock()
	defer l.mu.Unlock()
	w, here := l.codes[sum]
	if !here {
		return nil, nil
	}
	delete(l.codes, sum)
	return binary.BigEndian.AppendUint64(w.append(nil), uint64(time.Until(w.expiry))), nil
}
