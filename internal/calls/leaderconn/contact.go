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
	// strangerLimit is how long something else than a master has to answer at every
	// address before calls fail for it: a proxy may answer in place of a master that
	// starts.
	strangerLimit = 3 * time.Second

	// An outage is logged after outageAfter, and again every outageAgain.
	outageAfter = 3 * time.Second
	outageAgain = 5 * time.Minute
)

// ErrNoMaster is the cause of a GaveUpError when something else than a master answers at
// every address, and no master has answered since New.
var ErrNoMaster = errors.New("none of the addresses belongs to a master")

// contact is what is known of whoever answers at an address. Guarded by Tracker.mu.
type contact struct {
	up       bool      // a master, now
	why      string    // why not, in plain words; empty: no attempt has ended yet
	stranger time.Time // since when something else answers; zero: nothing else does

	first chan struct{} // closed when the first attempt has ended or was answered; then nil
}

func (c *contact) tried() {
	if c.first != nil {
		close(c.first)
		c.first = nil
	}
}

// reached notes that m has answered as a master.
func (f *Tracker) reached(m *master) {
	f.mu.Lock()
	defer f.mu.Unlock()
	m.tried()
	m.contact = contact{up: true}
	f.met = true
}

// missed notes why m's watch stream could not be opened, or ended.
func (f *Tracker) missed(m *master, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	m.miss(err)
}

func (c *contact) miss(err error) {
	c.tried()
	why, stranger := explain(err)
	c.up, c.why = false, why
	switch {
	case !stranger:
		c.stranger = time.Time{}
	case c.stranger.IsZero():
		c.stranger = time.Now()
	}
}

// stranger reports whether err, which ended a call to m, only means that m is no master:
// another address may have one. A master that lacks the method answers its watcher, for
// which a first call may have to wait.
func (f *Tracker) stranger(ctx context.Context, m *master, err error) bool {
	if status.Code(err) != codes.Unimplemented || Reason(err) != "" {
		return false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if first := m.first; first != nil {
		f.mu.Unlock()
		ctx, cancel := context.WithTimeout(ctx, maxPause)
		select {
		case <-first:
		case <-ctx.Done():
		}
		cancel()
		f.mu.Lock()
	}
	if m.up || f.current.master == m {
		return false
	}
	m.miss(err)
	return true
}

// untrusted reports whether repeating a call is of no use: every address has been tried, one
// side does not trust the other at some of them, and the others do not answer. Once a master has
// answered, a key may only be late; but a token that all masters bar has ended with its key.
func (f *Tracker) untrusted() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	barred := 0
	for _, m := range f.order {
		if m.barred.Load() != nil {
			barred++
		} else if m.why == "" {
			return false
		}
	}
	if f.met || f.known.term > 0 {
		return barred == len(f.order) && f.cfg.Credentials.HasToken()
	}
	return barred > 0
}

// hopeless reports whether repeating a call is of no use: something else than a master
// answers at every address, and has for a while. Whoever has met a master once goes on:
// its addresses were right.
func (f *Tracker) hopeless() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.met || f.known.term > 0 {
		return false
	}
	for _, m := range f.order {
		if m.stranger.IsZero() || time.Since(m.stranger) < strangerLimit {
			return false
		}
	}
	return len(f.order) > 0
}

// Unreachable returns an error that says of each address why no master answers there, or
// nil while one answers at any.
func (f *Tracker) Unreachable() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.anyUp() {
		return nil
	}
	reasons := make([]string, len(f.order))
	for i, m := range f.order {
		reasons[i] = m.addr + " " + m.reason()
	}
	return errors.New(strings.Join(reasons, "; "))
}

// anyUp is called with mu held. A call's handshake can fail before the watcher has noticed that its stream has closed.
func (f *Tracker) anyUp() bool {
	return slices.ContainsFunc(f.order, func(m *master) bool { return m.up && m.barred.Load() == nil })
}

// reason says why no master answers at m's address. Called with Tracker.mu held.
func (m *master) reason() string {
	if why := m.barred.Load(); why != nil {
		return *why
	}
	why := m.why
	if m.silentSinceDial() {
		why = "accepts connections, but does not answer"
	}
	why = cmp.Or(why, "has not answered yet")
	if m.entryAddr() != "" {
		return why
	}
	if len(m.f.cfg.Dial) > 0 && !strings.HasPrefix(why, proxyAnswers) {
		return why // the options may go past the proxy
	}
	proxy, err := proxyFor(m.addr)
	return why + throughProxy(proxy, err, m.addr)
}

// silentSinceDial reports whether somebody has accepted the latest connection and sent
// nothing. The calls that fail meanwhile only repeat why the dial before it failed.
func (m *master) silentSinceDial() bool {
	at := time.Duration(m.accepted.Load())
	if at == 0 || !m.stranger.IsZero() || m.conn.Load().GetState() == connectivity.Ready {
		return false
	}
	// A connection that was closed again is followed by the next dial within redialled.
	const redialled = maxPause * 3 / 2
	return m.why == "" || time.Since(m.f.began)-at > redialled
}

func throughProxy(proxy *url.URL, err error, addr string) string {
	host, _, _ := net.SplitHostPort(addr)
	switch {
	case err != nil:
		return " (HTTPS_PROXY is not a valid address; add " + host + " to NO_PROXY to connect directly)"
	case proxy != nil:
		return " (through the proxy " + proxy.Host + " from HTTPS_PROXY; add " + host + " to NO_PROXY to connect directly)"
	}
	return ""
}

// outage is what the log was told of a time without masters.
type outage struct {
	since, told time.Time // zero: there is none; nothing yet
}

// watch logs an outage that lasts, rarely while it goes on, and its end.
func (o *outage) watch(f *Tracker) {
	f.mu.Lock()
	up := f.anyUp()
	f.mu.Unlock()
	now := time.Now()
	switch {
	case up:
		if !o.told.IsZero() {
			f.log.Info("a master answers again", "dur", now.Sub(o.since).Round(time.Millisecond))
		}
		*o = outage{}
	case o.since.IsZero():
		o.since = now
	case now.Sub(o.since) >= outageAfter && (o.told.IsZero() || now.Sub(o.told) >= outageAgain):
		if err := f.Unreachable(); err != nil {
			f.log.Warn("no master answers", "err", err)
			o.told = now
		}
	}
}
