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

const (
	// nonMasterGracePeriod is how long something else than a master has to answer at every
	// address before calls fail for it: a proxy may answer in place of a master that
	// starts.
	nonMasterGracePeriod = 3 * time.Second

	// An outage is logged after outageLogDelay, and again every outageLogInterval.
	outageLogDelay    = 3 * time.Second
	outageLogInterval = 5 * time.Minute
)

// ErrNoMaster is the cause of a GaveUpError when something else than a master answers at
// every address, and no master has answered since New.
var ErrNoMaster = errors.New("none of the addresses belongs to a master")

// reachability is what is known of whoever answers at an address. Guarded by Tracker.mu.
type reachability struct {
	up             bool      // a master, now
	downReason     string    // why not, in plain words; empty: no attempt has ended yet
	nonMasterSince time.Time // since when something else answers; zero: nothing else does

	firstTryDone chan struct{} // closed when the first attempt has ended or was answered; then nil
}

func (r *reachability) finishFirstTry() {
	if r.firstTryDone != nil {
		close(r.firstTryDone)
		r.firstTryDone = nil
	}
}

// markUp notes that m has answered as a master.
func (t *Tracker) markUp(m *master) {
	t.mu.Lock()
	defer t.mu.Unlock()
	m.finishFirstTry()
	m.reachability = reachability{up: true}
	t.everReached = true
}

// markDown notes why m's watch stream could not be opened, or ended.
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

// detectNonMaster reports whether err, which ended a call to m, only means that m is no master:
// another address may have one. A master that lacks the method answers its watcher, for
// which a first call may have to wait.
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

// isUntrusted reports whether repeating a call is of no use: every address has been tried, one
// side does not trust the other at some of them, and the others do not answer. Once a master has
// answered, a key may only be late; but a token that all masters bar has ended with its key.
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

// hasOnlyNonMasters reports whether repeating a call is of no use: something else than a master
// answers at every address, and has for a while. Whoever has met a master once goes on:
// its addresses were right.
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

// Unreachable returns an error that says of each address why no master answers there, or
// nil while one answers at any.
func (t *Tracker) Unreachable() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.anyUp() {
		return nil
	}
	reasons := make([]string, len(t.rotation))
	for i, m := range t.rotation {
		reasons[i] = m.addr + " " + m.unreachableReason()
	}
	return errors.New(strings.Join(reasons, "; "))
}

// anyUp is called with mu held. A call's handshake can fail before the watcher has noticed that its stream has closed.
func (t *Tracker) anyUp() bool {
	return slices.ContainsFunc(t.rotation, func(m *master) bool { return m.up && m.trustFailure.Load() == nil })
}

// unreachableReason says why no master answers at m's address. Called with Tracker.mu held.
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
		return explanation // the options may go past the proxy
	}
	proxy, err := proxyFor(m.addr)
	return explanation + proxyHint(proxy, err, m.addr)
}

// isSilentSinceDial reports whether somebody has accepted the latest connection and sent
// nothing. The calls that fail meanwhile only repeat why the dial before it failed.
func (m *master) isSilentSinceDial() bool {
	acceptedAt := time.Duration(m.acceptedAt.Load())
	if acceptedAt == 0 || !m.nonMasterSince.IsZero() || m.conn.Load().GetState() == connectivity.Ready {
		return false
	}
	// A connection that was closed again is followed by the next dial within redialled.
	const maxRedialDelay = maxBackoff * 3 / 2
	return m.downReason == "" || time.Since(m.tracker.startTime)-acceptedAt > maxRedialDelay
}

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

// outageLogger is what the log was told of a time without masters.
type outageLogger struct {
	since, lastLogged time.Time // zero: there is none; nothing yet
}

// update logs an outage that lasts, rarely while it goes on, and its end.
func (o *outageLogger) update(tracker *Tracker) {
	tracker.mu.Lock()
	up := tracker.anyUp()
	tracker.mu.Unlock()
	now := time.Now()
	switch {
	case up:
		if !o.lastLogged.IsZero() {
			tracker.log.Info("a master answers again", "dur", now.Sub(o.since).Round(time.Millisecond))
		}
		*o = outageLogger{}
	case o.since.IsZero():
		o.since = now
	case now.Sub(o.since) >= outageLogDelay && (o.lastLogged.IsZero() || now.Sub(o.lastLogged) >= outageLogInterval):
		if err := tracker.Unreachable(); err != nil {
			tracker.log.Warn("no master answers", "err", err)
			o.lastLogged = now
		}
	}
}
