package leaderconn

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"
)

// nonMasterGracePeriod is how long other services must respond at every address before calls fail
// with ErrNoMaster. A proxy may respond in place of a master that is still starting.
const nonMasterGracePeriod = 3 * time.Second

// ErrNoMaster is the cause of a GaveUpError when a service other than a master responds at every
// address, and no master has responded since New.
var ErrNoMaster = errors.New("none of the addresses belongs to a master")

// reachability records whether a master responds at an address, and if not, why. It is guarded by
// Tracker.mu.
type reachability struct {
	up         bool   // a master currently responds
	downReason string // readable cause of the last failure; empty if there is none
	// nonMasterSince is the time since which a service other than a master has responded at the
	// address. It is zero if no such service responds.
	nonMasterSince time.Time

	firstTryDone chan struct{} // closed and set to nil once the first try has succeeded or failed
}

func (r *reachability) finishFirstTry() {
	if r.firstTryDone != nil {
		close(r.firstTryDone)
		r.firstTryDone = nil
	}
}

// markUp records that m has responded as a master.
func (t *Tracker) markUp(m *master) {
	t.mu.Lock()
	defer t.mu.Unlock()
	m.finishFirstTry()
	m.reachability = reachability{up: true}
	t.everReached = true
}

// markDown records the error with which m's watch stream failed to open, or broke.
func (t *Tracker) markDown(m *master, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	m.recordFailure(err)
}

func (r *reachability) recordFailure(err error) {
	r.finishFirstTry()
	explanation, nonMaster := explainConnError(err)
	r.up, r.downReason = false, explanation
	switch {
	case !nonMaster:
		r.nonMasterSince = time.Time{}
	case r.nonMasterSince.IsZero():
		r.nonMasterSince = time.Now()
	}
}

// detectNonMaster reports whether err, the error of a call to m, means only that m is not a master,
// so that the call should try another address. If so, it marks m as down.
//
// A master that lacks the method also returns UNIMPLEMENTED, but it serves the watch stream. To
// tell the two apart, an early call may have to wait for the first result of that stream.
func (t *Tracker) detectNonMaster(ctx context.Context, m *master, err error) bool {
	if status.Code(err) != codes.Unimplemented || Reason(err) != "" {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if first := m.firstTryDone; first != nil {
		t.mu.Unlock()
		ctx, cancel := context.WithTimeout(ctx, maxBackoff)
		select {
		case <-first:
		case <-ctx.Done():
		}
		cancel()
		t.mu.Lock()
	}
	if m.up || t.current.master == m {
		return false
	}
	m.recordFailure(err)
	return true
}

// isUntrusted reports whether retrying is pointless because of the credentials. That is the case if
// every address has been tried, the TLS handshake has failed for lack of trust at one or more of
// them, and the rest do not respond.
//
// The test is stricter once any master has responded, because a mismatch of cluster keys may then
// be temporary. The credentials must be a token, and the handshake must fail at every master. That
// shows that the cluster has retired the key for which the token was created.
func (t *Tracker) isUntrusted() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	untrusted := 0
	for _, m := range t.rotation {
		if m.trustFailure.Load() != nil {
			untrusted++
		} else if m.downReason == "" {
			return false
		}
	}
	if t.everReached || t.known.term > 0 {
		return untrusted == len(t.rotation) && t.cfg.Credentials.HasToken()
	}
	return untrusted > 0
}

// hasOnlyNonMasters reports whether retrying is pointless because other services have responded at
// every address for nonMasterGracePeriod. It is false once any master has responded, because that
// proves the addresses correct.
func (t *Tracker) hasOnlyNonMasters() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.everReached || t.known.term > 0 {
		return false
	}
	for _, m := range t.rotation {
		if m.nonMasterSince.IsZero() || time.Since(m.nonMasterSince) < nonMasterGracePeriod {
			return false
		}
	}
	return len(t.rotation) > 0
}

// Unreachable returns an error that gives, for each address, the reason why no master responds
// there. It returns nil while any master responds.
func (t *Tracker) Unreachable() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.anyUp() {
		return nil
	}
	return t.describeAddresses()
}

// leaderUnreachable is like Unreachable, but returns nil only while the leader responds. It
// therefore also describes a cluster that has lost its quorum.
func (t *Tracker) leaderUnreachable() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.isLeaderUp() {
		return nil
	}
	return t.describeAddresses()
}

// describeAddresses returns an error that explains, for each address, why no leader responds there.
// The caller must hold mu.
func (t *Tracker) describeAddresses() error {
	reasons := make([]string, len(t.rotation))
	for i, m := range t.rotation {
		if m.isUp() {
			reasons[i] = m.addr + " answers, but is not the leader"
		} else {
			reasons[i] = m.addr + " " + m.unreachableReason()
		}
	}
	return errors.New(strings.Join(reasons, "; "))
}

// isUp reports whether m responds and is trusted. It checks both because a call's handshake can
// fail before the watcher notices that its stream has closed. The caller must hold Tracker.mu.
func (m *master) isUp() bool { return m.up && m.trustFailure.Load() == nil }

// anyUp reports whether any master is up. The caller must hold mu.
func (t *Tracker) anyUp() bool { return slices.ContainsFunc(t.rotation, (*master).isUp) }

// isLeaderUp reports whether a leader is known, and is up. The caller must hold mu.
func (t *Tracker) isLeaderUp() bool { return t.current.master != nil && t.current.master.isUp() }

// unreachableReason describes why no master responds at m's address. The caller must hold
// Tracker.mu.
func (m *master) unreachableReason() string {
	if explanation := m.trustFailure.Load(); explanation != nil {
		return *explanation
	}
	explanation := m.downReason
	if m.isSilentSinceDial() {
		explanation = "accepts connections, but does not answer"
	}
	explanation = cmp.Or(explanation, "has not answered yet")
	if m.relayAddr() != "" {
		return explanation
	}
	if len(m.tracker.cfg.Dial) > 0 && !strings.HasPrefix(explanation, proxyErrorPrefix) {
		return explanation // custom dial options may bypass the proxy
	}
	proxy, err := proxyFor(m.addr)
	return explanation + proxyHint(proxy, err, m.addr)
}

// isSilentSinceDial reports whether the peer has accepted the latest TCP connection, but has sent
// nothing on it. The errors of calls do not reveal this state, because they still describe the
// failure of the dial before.
func (m *master) isSilentSinceDial() bool {
	acceptedAt := time.Duration(m.acceptedAt.Load())
	if acceptedAt == 0 || !m.nonMasterSince.IsZero() || m.conn.Load().GetState() == connectivity.Ready {
		return false
	}
	// maxRedialDelay is the longest time that gRPC takes to dial again after a connection has
	// closed. If the last accepted dial is older than that, its connection is still open.
	const maxRedialDelay = maxBackoff * 3 / 2
	return m.downReason == "" || time.Since(m.tracker.startTime)-acceptedAt > maxRedialDelay
}

// proxyHint returns a suffix for an error message that names the environment's proxy and explains
// how to bypass it. proxy and err are the results of proxyFor. The suffix is empty if there is no
// proxy.
func proxyHint(proxy *url.URL, err error, addr string) string {
	host, _, _ := net.SplitHostPort(addr)
	switch {
	case err != nil:
		return " (HTTPS_PROXY is not a valid address; add " + host + " to NO_PROXY to connect directly)"
	case proxy != nil:
		return " (through the proxy " + proxy.Host + " from HTTPS_PROXY; add " + host + " to NO_PROXY to connect directly)"
	}
	return ""
}
