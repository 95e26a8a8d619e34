package dashboard

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	// minHealthInterval is the delay between two health checks while a page is open. The delay
	// grows up to maxHealthInterval if the lists of workers and queues are slow to read.
	minHealthInterval, maxHealthInterval = 2 * time.Second, 10 * time.Second
	// healthIdleTimeout is how long health checks continue after a page last asked for a snapshot.
	healthIdleTimeout = 10 * time.Second
	// peerWaitTimeout is how long a page may wait for information from other masters.
	// firstSnapshotTimeout applies before the first snapshot. It is longer because the page would
	// otherwise show no health at all.
	peerWaitTimeout, firstSnapshotTimeout = 250 * time.Millisecond, time.Second
	// electionGracePeriod is how long the cluster may have no leader before that is reported as a
	// problem.
	electionGracePeriod = 1500 * time.Millisecond
	// reconnectGracePeriod is how long workers may take to connect to a new leader before they are
	// reported as disconnected.
	reconnectGracePeriod = 5 * time.Second
)

// leaderTenure is the current leader, and the time since which this master has known of it.
type leaderTenure struct {
	leader.Leader
	Since time.Time
	// Seen is set if this master has observed the change of leader. Otherwise the leader may have
	// been elected long before Since.
	Seen bool
}

// healthMonitor holds the latest health snapshot of the cluster. The snapshot is refreshed only
// while a page is open.
type healthMonitor struct {
	mu            sync.Mutex
	latest        *healthSnapshot
	lastChange    time.Time // when a snapshot last had a new fingerprint
	lastRequest   time.Time
	updated       chan struct{} // closed when the next snapshot is published
	wake          chan struct{}
	currentLeader leaderTenure
}

func newHealthMonitor() *healthMonitor {
	return &healthMonitor{updated: make(chan struct{}), wake: make(chan struct{}, 1)}
}

// peek returns the latest health snapshot without waiting, or nil before the first check. Each call
// keeps the monitor active for healthIdleTimeout.
//
// idle reports that the snapshot is missing or out of date, in which case peek has woken the
// monitor. The channel updated is closed when the next snapshot is published.
func (m *healthMonitor) peek() (latest *healthSnapshot, idle bool, updated <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	idle = m.latest == nil || time.Since(m.lastRequest) > healthIdleTimeout
	if idle {
		select {
		case m.wake <- struct{}{}:
		default: // a wakeup is already pending
		}
	}
	m.lastRequest = time.Now()
	return m.latest, idle, m.updated
}

// get returns the latest snapshot for a page. If the monitor was idle, it waits briefly for a fresh
// snapshot.
func (m *healthMonitor) get(ctx context.Context) *healthSnapshot {
	latest, idle, updated := m.peek()
	if !idle {
		return latest
	}
	limit := peerWaitTimeout
	if latest == nil {
		limit = firstSnapshotTimeout
	}
	timeout := time.NewTimer(limit)
	defer timeout.Stop()
	select {
	case <-updated:
	case <-timeout.C:
	case <-ctx.Done():
	}
	latest, _, _ = m.peek()
	return latest
}

// leaderTenure returns the current leader, and since when it has been known.
func (m *healthMonitor) leaderTenure() leaderTenure {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.currentLeader
}

// withoutReconnecting removes the workers that have lost their connection only because lead has
// just become the leader. A worker that the previous snapshot has reported stays in the list.
func (m *healthMonitor) withoutReconnecting(workers []*taskraftv1.Worker, lead leader.Leader) []*taskraftv1.Worker {
	m.mu.Lock()
	defer m.mu.Unlock()
	tenure := m.currentLeader
	isNew := lead.Term != tenure.Term || (tenure.Seen && time.Since(tenure.Since) < reconnectGracePeriod)
	if !isNew {
		return workers
	}
	disconnected := disconnectedSessions(workers)
	return slices.DeleteFunc(workers, func(w *taskraftv1.Worker) bool {
		wasReported := m.latest != nil && m.latest.disconnected[w.GetSession()]
		return disconnected[w.GetSession()] && !wasReported
	})
}

// sinceChange returns the time since the fingerprint of the snapshots last changed.
func (m *healthMonitor) sinceChange() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return time.Since(m.lastChange)
}

func (m *healthMonitor) publish(s *healthSnapshot) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.latest == nil || m.latest.fingerprint != s.fingerprint {
		m.lastChange = time.Now()
	}
	m.latest = s
	close(m.updated)
	m.updated = make(chan struct{})
}

// observeLeader records the current leader. first marks the first observation, whose leader may
// have been elected long ago.
func (m *healthMonitor) observeLeader(l leader.Leader, first bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	// A new term counts as a change only if there is a leader. Otherwise each failed election would
	// reset the time without a leader.
	if first || l.Name != m.currentLeader.Name || (l.Name != "" && l.Term != m.currentLeader.Term) {
		m.currentLeader = leaderTenure{l, time.Now(), !first || l.Name == ""}
	}
}

func (m *healthMonitor) isActive() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return time.Since(m.lastRequest) < healthIdleTimeout
}

// runHealthMonitor takes snapshots periodically while the monitor is active, and immediately after
// a change of leader. It skips them during an election, until electionGracePeriod has passed.
func (h *Handler) runHealthMonitor(ctx context.Context) {
	tick := time.NewTimer(minHealthInterval)
	defer tick.Stop()
	for first := true; ; first = false {
		lead, changed := h.cfg.Node.Leader()
		h.health.observeLeader(lead, first)
		delay := minHealthInterval
		if remaining := electionGracePeriod - time.Since(h.health.leaderTenure().Since); lead.Name == "" && remaining > 0 {
			delay = remaining
		} else if h.health.isActive() {
			s := h.takeHealthSnapshot(ctx)
			h.health.publish(s)
			delay = min(max(delay, 20*s.scanDuration), maxHealthInterval)
		}
		tick.Reset(delay)
		select {
		case <-changed:
		case <-h.health.wake:
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}
