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

// firstWatchTimeout is how long after learning the leader's address calls wait for its first answer.
const firstWatchTimeout = 500 * time.Millisecond

// isUsable reports whether calls may go to m. Behind a proxy or a port-forward, a learned address can be
// unreachable or lead to another cluster, so its watch stream must have reported the known cluster.
// Called with mu held.
func (t *Tracker) isUsable(m *master) bool {
	return m.cluster == t.known.cluster || t.isConfigured(m)
}

func (t *Tracker) isConfigured(m *master) bool { return slices.Contains(t.cfg.Masters, m.addr) }

// handleWatchMessage takes in a message of m's watch stream, unless that comes from a foreign cluster.
func (t *Tracker) handleWatchMessage(m *master, info *taskraftv1.LeaderInfo) {
	t.mu.Lock()
	defer t.mu.Unlock()
	m.finishFirstWatch()
	wasUsable := t.isUsable(m)
	m.cluster = info.GetClusterId()
	if !t.isUsable(m) && t.known.cluster != "" && !t.isRestoredCluster(m) {
		m.up = false
		m.downReason = "is not a member of this cluster"
		return
	}
	m.up = true
	m.wasMember = true
	m.reachedDirectly = m.reachedDirectly || m.relayAddr() == ""
	t.learnLocked(info, m.addr)
	if !wasUsable && t.current.master == m {
		t.beginLeadership(m) // wakes the calls that have been redirected to it
	}
}

// isRestoredCluster reports whether the other cluster at m has replaced the known one, as after a restore: it has
// the cluster key and a member's address, and no other master answers. Called with mu held.
func (t *Tracker) isRestoredCluster(m *master) bool {
	otherUp := slices.ContainsFunc(t.rotation, func(other *master) bool { return other != m && other.up && t.isUsable(other) })
	return t.cfg.Credentials != nil && m.wasMember && m.cluster != "" && !otherUp
}

// handleWatchError forgets m's cluster, because another process may answer there next. A member that rejects
// the credentials stays usable, so that calls report the rejection or bring new credentials.
func (t *Tracker) handleWatchError(m *master, conn *grpc.ClientConn, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	m.finishFirstWatch()
	m.cluster = ""
	if relay := m.relayAddr(); relay != "" && conn == m.conn.Load() && status.Code(err) == codes.Unavailable {
		if defaultRelay := t.defaultRelay(m.addr); defaultRelay != relay {
			m.reroute(defaultRelay)
		}
	}
	if m.wasMember && status.Code(err) == codes.Unauthenticated {
		m.cluster = t.known.cluster
	}
}

// awaitLeaderConfirmation lets a leader that was just learned report its cluster. On a detour, a follower would
// answer some calls from its own view.
func (t *Tracker) awaitLeaderConfirmation(ctx context.Context) {
	t.mu.Lock()
	m := t.current.master
	pending := m != nil && !t.isUsable(m)
	t.mu.Unlock()
	if pending {
		select {
		case <-m.firstWatch.Done():
		case <-ctx.Done():
		}
	}
}

// awaitAddress gives the masters a moment to name an address, and the address or a relay a moment to answer.
func (t *Tracker) awaitAddress(addr string) {
	for range 2 {
		t.mu.Lock()
		m := t.masters[addr]
		pending := m != nil && !t.isConfigured(m) && m.relayAddr() == ""
		if m == nil && t.known.cluster == "" {
			m, pending = t.rotation[0], true
		}
		t.mu.Unlock()
		if pending {
			<-m.firstWatch.Done()
		}
	}
	for _, relay := range t.possibleRelays(addr) {
		<-relay.firstWatch.Done()
	}
}

// possibleRelays returns the configured masters if addr has never answered, and none of them is known to be up. A call
// can learn an address before the watch stream of the master that has named it reports that master as up.
func (t *Tracker) possibleRelays(addr string) (relays []*master) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if m := t.masters[addr]; m == nil || t.isUsable(m) || m.reachedDirectly {
		return nil
	}
	for _, m := range t.rotation {
		switch {
		case !t.isConfigured(m):
		case m.up:
			return nil
		default:
			relays = append(relays, m)
		}
	}
	return relays
}

// handleRedirect takes in the leader that a master has named instead of answering a call.
func (t *Tracker) handleRedirect(to *taskraftv1.LeaderInfo, from string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.learnLocked(to, from)
	t.tunnelIfNeeded(t.current.master)
}

// fallbackMaster returns where calls go while the leader's own address is not usable: to a master that answers,
// or a proxy before the leader. Called with mu held.
func (t *Tracker) fallbackMaster() *master {
	for range t.rotation {
		m := t.rotate()
		if m.up {
			return m
		}
	}
	return t.rotate()
}
