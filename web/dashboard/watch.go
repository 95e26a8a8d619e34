package dashboard

import (
	"context"
	"sync"
	"time"

	"github.com/taskraft/taskraft/cluster/leader"
)

const (
	// minHealthInterval is the pause between two looks at the cluster while somebody has a page open, and
	// maxHealthInterval the longest one, where lists are so long that reading them takes a while.
	minHealthInterval, maxHealthInterval = 2 * time.Second, 10 * time.Second
	// healthIdleTimeout is for how long a page wants to hear more.
	healthIdleTimeout = 10 * time.Second
	// peerWaitTimeout is how long a page may wait for what others have to say; the first one has more,
	// since it would otherwise say nothing.
	peerWaitTimeout, firstSnapshotTimeout = 250 * time.Millisecond, time.Second
	// electionGracePeriod is how long nobody may lead before that is trouble.
	electionGracePeriod = 1500 * time.Millisecond
)

// leaderTenure is who leads, and since when.
type leaderTenure struct {
	leader.Leader
	Since time.Time
	Seen  bool // this master has seen it begin
}

// healthMonitor is the last sight of the cluster. It is renewed only while somebody looks at a page.
type healthMonitor struct {
	mu          sync.Mutex
	latest      *healthSnapshot
	lastRequest time.Time
	updated     chan struct{} // closed by the next sight
	wake        chan struct{}
	tenure      leaderTenure
}

func newHealthMonitor() *healthMonitor {
	return &healthMonitor{updated: make(chan struct{}), wake: make(chan struct{}, 1)}
}

// peek returns the last sight, nil before the first, and has it renewed. news is closed by the next one.
func (m *healthMonitor) peek() (latest *healthSnapshot, idle bool, updated <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if idle = m.latest == nil || time.Since(m.lastRequest) > healthIdleTimeout; idle {
		select {
		case m.wake <- struct{}{}:
		default: // it is awake
		}
	}
	m.lastRequest = time.Now()
	return m.latest, idle, m.updated
}

// get is peek for a page, which may wait a moment if nobody has looked lately.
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

// leaderTenure returns who leads since when.
func (m *healthMonitor) leaderTenure() leaderTenure {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.tenure
}

func (m *healthMonitor) publish(s *healthSnapshot) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.latest = s
	close(m.updated)
	m.updated = make(chan struct{})
}

// observeLeader notes who leads; the first one may have done so for long.
func (m *healthMonitor) observeLeader(l leader.Leader, first bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if first || l.Name != m.tenure.Name || l.Name != "" && l.Term != m.tenure.Term { // elections have terms, too
		m.tenure = leaderTenure{l, time.Now(), !first || l.Name == ""}
	}
}

func (m *healthMonitor) isActive() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return time.Since(m.lastRequest) < healthIdleTimeout
}

// runHealthMonitor looks at the cluster again and again while somebody wants to know, and at once when
// another master leads. An election is no trouble until it takes too long.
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
