package leaderconn

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// introductionTime is how long after learning the leader's address calls wait for its first answer.
const introductionTime = 500 * time.Millisecond

// usable reports whether calls may go to m. Behind a proxy or a port-forward, a learned address can be
// unreachable or lead to another cluster, so its watch stream must have reported the known cluster.
// Called with mu held.
func (f *Tracker) usable(m *master) bool {
	return m.cluster == f.known.cluster || f.configured(m)
}

func (f *Tracker) configured(m *master) bool { return slices.Contains(f.cfg.Masters, m.addr) }

// watched takes in a message of m's watch stream, unless that comes from a foreign cluster.
func (f *Tracker) watched(m *master, info *taskraftv1.LeaderInfo) {
	f.mu.Lock()
	defer f.mu.Unlock()
	m.introduced()
	wasUsable := f.usable(m)
	m.cluster = info.GetClusterId()
	if !f.usable(m) && f.known.cluster != "" && !f.restoredAt(m) {
		m.up = false
		m.why = "is not a member of this cluster"
		return
	}
	m.up = true
	m.wasMember = true
	m.answeredDirectly = m.answeredDirectly || m.entryAddr() == ""
	f.learn(info, m.addr)
	if !wasUsable && f.current.master == m {
		f.beginLeadership(m) // wakes the calls that have been redirected to it
	}
}

// restoredAt reports whether the other cluster at m has replaced the known one, as after a restore: it has
// the cluster key and a member's address, and no other master answers. Called with mu held.
func (f *Tracker) restoredAt(m *master) bool {
	otherUp := slices.ContainsFunc(f.order, func(other *master) bool { return other != m && other.up && f.usable(other) })
	return f.cfg.Credentials != nil && m.wasMember && m.cluster != "" && !otherUp
}

// watchEnded forgets m's cluster, because another process may answer there next. A member that rejects
// the credentials stays usable, so that calls report the rejection or bring new credentials.
func (f *Tracker) watchEnded(m *master, conn *grpc.ClientConn, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	m.introduced()
	m.cluster = ""
	if entry := m.entryAddr(); entry != "" && conn == m.conn.Load() && status.Code(err) == codes.Unavailable {
		if usual := f.usualEntry(m.addr); usual != entry {
			m.reroute(usual)
		}
	}
	if m.wasMember && status.Code(err) == codes.Unauthenticated {
		m.cluster = f.known.cluster
	}
}

// awaitIntroduction lets a leader that was just learned report its cluster. On a detour, a follower would
// answer some calls from its own view.
func (f *Tracker) awaitIntroduction(ctx context.Context) {
	f.mu.Lock()
	m := f.current.master
	pending := m != nil && !f.usable(m)
	f.mu.Unlock()
	if pending {
		select {
		case <-m.introducing.Done():
		case <-ctx.Done():
		}
	}
}

// awaitAddress gives the masters a moment to name an address, and the address or a relay a moment to answer.
func (f *Tracker) awaitAddress(addr string) {
	for range 2 {
		f.mu.Lock()
		m := f.masters[addr]
		pending := m != nil && !f.configured(m) && m.entryAddr() == ""
		if m == nil && f.known.cluster == "" {
			m, pending = f.order[0], true
		}
		f.mu.Unlock()
		if pending {
			<-m.introducing.Done()
		}
	}
	for _, relay := range f.possibleRelays(addr) {
		<-relay.introducing.Done()
	}
}

// possibleRelays returns the configured masters if addr has never answered, and none of them is known to be up. A call
// can learn an address before the watch stream of the master that has named it reports that master as up.
func (f *Tracker) possibleRelays(addr string) (relays []*master) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if m := f.masters[addr]; m == nil || f.usable(m) || m.answeredDirectly {
		return nil
	}
	for _, m := range f.order {
		switch {
		case !f.configured(m):
		case m.up:
			return nil
		default:
			relays = append(relays, m)
		}
	}
	return relays
}

// redirected takes in the leader that a master has named instead of answering a call.
func (f *Tracker) redirected(to *taskraftv1.LeaderInfo, from string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.learn(to, from)
	f.needTunnel(f.current.master)
}

// detour returns where calls go while the leader's own address is not usable: to a master that answers,
// or a proxy before the leader. Called with mu held.
func (f *Tracker) detour() *master {
	for range f.order {
		m := f.rotate()
		if m.up {
			return m
		}
	}
	return f.rotate()
}
