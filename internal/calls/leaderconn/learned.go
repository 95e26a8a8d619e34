package leaderconn

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/internal/calls/tunnel"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// firstWatchTimeout is how long calls wait for the first result of the watch stream at a newly
// learned address.
const firstWatchTimeout = 500 * time.Millisecond

// isUsable reports whether calls may be sent to m. Behind a proxy or a port-forward, a learned
// address can be unreachable or lead to another cluster, so its watch stream must have reported the
// known cluster. The caller must hold mu.
func (t *Tracker) isUsable(m *master) bool {
	return m.cluster == t.known.cluster || t.isConfigured(m)
}

func (t *Tracker) isConfigured(m *master) bool { return slices.Contains(t.cfg.Masters, m.addr) }

// handleWatchMessage processes a message from m's watch stream. If m is a learned address that
// belongs to an unrelated cluster, it marks m as down and ignores the message.
func (t *Tracker) handleWatchMessage(m *master, info *taskraftv1.LeaderInfo) {
	t.mu.Lock()
	defer t.mu.Unlock()
	m.finishFirstWatch()
	wasUsable := t.isUsable(m)
	m.cluster = info.GetClusterId()
	if !t.isUsable(m) && t.known.cluster != "" && !t.hasReplacedKnownCluster(m) {
		m.up = false
		m.downReason = "is not a member of this cluster"
		return
	}
	m.up = true
	m.wasClusterMember = true
	m.reachedDirectly = m.reachedDirectly || m.relayAddr() == ""
	t.learnLocked(info, m.addr)
	if !wasUsable && t.current.master == m {
		t.beginLeadership(m) // wakes the calls that were redirected to m
	}
}

// hasReplacedKnownCluster reports whether m, which reports an unknown cluster id, belongs to a
// cluster that has replaced the known one, as after a restore from a backup. That is assumed if m
// has the same cluster key, its address used to belong to a member, and no other master responds.
// The caller must hold mu.
func (t *Tracker) hasReplacedKnownCluster(m *master) bool {
	otherUp := slices.ContainsFunc(t.rotation, func(other *master) bool { return other != m && other.up && t.isUsable(other) })
	return t.cfg.Credentials != nil && m.wasClusterMember && m.cluster != "" && !otherUp
}

// handleWatchError clears m's cluster id when its watch stream fails, because a different process
// may respond at that address next. The exception is a known member that rejects the credentials.
// It keeps the cluster id, so that calls still reach it, and either report the rejection or present
// new credentials.
func (t *Tracker) handleWatchError(m *master, conn *grpc.ClientConn, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	m.finishFirstWatch()
	if tunnel.IsURL(m.relayAddr()) && conn != m.conn.Load() {
		return // the Tracker itself has replaced the tunnel, and calls can use the new one
	}
	m.cluster = ""
	if relay := m.relayAddr(); relay != "" && conn == m.conn.Load() && status.Code(err) == codes.Unavailable {
		if defaultRelay := t.defaultRelay(m.addr); defaultRelay != relay {
			m.reroute(defaultRelay)
		}
	}
	if m.wasClusterMember && status.Code(err) == codes.Unauthenticated {
		m.cluster = t.known.cluster
	}
}

// awaitLeaderConfirmation waits briefly for the watch stream at a newly learned leader address to
// report its cluster id. Calls cannot use the address until then. Without the wait, a call would go
// to a follower instead, and followers serve some calls from their own state.
func (t *Tracker) awaitLeaderConfirmation(ctx context.Context) {
	t.mu.Lock()
	m := t.current.master
	pending := m != nil && !t.isUsable(m)
	t.mu.Unlock()
	if pending {
		select {
		case <-m.firstWatchCtx.Done():
		case <-ctx.Done():
		}
	}
}

// awaitAddress waits briefly for the masters to advertise addr, and then for addr or a relay to
// respond.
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
			<-m.firstWatchCtx.Done()
		}
	}
	for _, relay := range t.possibleRelays(addr) {
		<-relay.firstWatchCtx.Done()
	}
}

// possibleRelays returns the configured masters, any of which could relay a tunnel to addr. It
// returns nil if addr has responded before, or if a configured master is already known to be up.
//
// The caller waits for the first result of their watch streams. That is necessary because a
// master's response to a call can name addr before the master's watch stream has marked it as up.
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

// handleRedirect records the leader that the master at from has named in a redirect, and opens a
// tunnel to that leader if necessary.
func (t *Tracker) handleRedirect(to *taskraftv1.LeaderInfo, from string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.learnLocked(to, from)
	t.tunnelIfNeeded(t.current.master)
}

// fallbackMaster returns the target for calls while the leader's own address is unusable. It
// prefers an address that responds, which is another master or a proxy in front of the leader. The
// caller must hold mu.
func (t *Tracker) fallbackMaster() *master {
	for range t.rotation {
		m := t.rotate()
		if m.up {
			return m
		}
	}
	return t.rotate()
}
