package leaderconn

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/taskraft/taskraft/internal/calls/tunnel"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// errNewLeader is the cause with which calls are cancelled when their master is deposed or
// considered hung.
var errNewLeader = errors.New("another master is now the leader")

// knownLeader is the latest leader that the Tracker knows of. Within one cluster, its term never
// decreases.
type knownLeader struct {
	cluster  string
	term     uint64
	leader   string // gRPC address; empty if the leader of this term is unknown
	name     string
	httpAddr string
}

// leadership is the period from one known leader to the next.
type leadership struct {
	master     *master       // nil if no leader is known; guarded by Tracker.mu
	superseded chan struct{} // closed when the next leadership begins
}

// Leader returns the known leader. Its address is empty if no leader is known.
func (t *Tracker) Leader() *taskraftv1.LeaderInfo {
	t.mu.Lock()
	defer t.mu.Unlock()
	known := t.known
	return &taskraftv1.LeaderInfo{Name: known.name, Grpc: known.leader, Http: known.httpAddr, Term: known.term, ClusterId: known.cluster}
}

// Learn updates the known leader and the set of masters from a LeaderInfo that arrived on a stream.
// from is the sender's address, or empty for the current leader.
func (t *Tracker) Learn(info *taskraftv1.LeaderInfo, from string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if from == "" {
		from = t.known.leader
	}
	t.learnLocked(info, from)
}

// learnLocked is like Learn, but the caller must hold mu.
func (t *Tracker) learnLocked(info *taskraftv1.LeaderInfo, from string) {
	if t.ctx.Err() != nil {
		return
	}
	known, id := &t.known, info.GetClusterId()
	if id != "" && id != known.cluster {
		if known.cluster != "" {
			t.log.Warn("the masters now belong to a different cluster", "was", known.cluster, "is", id)
		}
		*known = knownLeader{cluster: id}
	}
	if info.GetTerm() < known.term {
		return
	}
	leader := info.GetGrpc()
	if masters := info.GetMasters(); len(masters) > 0 {
		// Keep the addresses of the new leader and the known one. The advertised list may not have
		// them yet, because each master announces its own address separately.
		t.setMasters(slices.Concat([]string{leader, known.leader}, masters))
	}
	switch {
	case info.GetTerm() > known.term:
	case leader == known.leader:
		return
	case known.leader == "":
	case from == known.leader || from == leader:
		// Within one term, a change of leader is accepted only if the known leader or the newly
		// named leader reports it. Any other master may briefly report the new term together with
		// the old leader.
	default:
		return
	}
	known.term = info.GetTerm()
	known.leader = leader
	known.name = info.GetName()
	known.httpAddr = info.GetHttp()
	t.followLeader()
}

// followLeader directs calls to the known leader, and cancels the leader-only calls that are
// pending on other masters. The caller must hold mu.
func (t *Tracker) followLeader() {
	if t.known.leader == "" {
		// Pending calls on the old leader continue. They finish either way, because that master
		// responds or its connection breaks.
		t.current.master = nil
		t.log.Debug("no leader is known", "term", t.known.term)
		return
	}
	m := t.masters[t.known.leader]
	if m == nil {
		t.current.master = nil // even if the new address is unusable, the old leader is deposed
		if checkAddr(t.known.leader) != nil || len(t.masters) >= maxMasters {
			t.log.Warn("the leader's address is not usable", "addr", t.known.leader)
			return
		}
		var err error
		if m, err = t.addMaster(t.known.leader); err != nil {
			t.log.Warn("the leader's address is not usable", "addr", t.known.leader, "err", err)
			return
		}
	}
	t.log.Debug("following the leader", "addr", m.addr, "term", t.known.term)
	m.reconnect() // it may have been down until just now, so skip the backoff
	m.watchNow()
	t.beginLeadership(m)
	for _, other := range t.rotation {
		if other != m {
			other.cancelLeaderCalls()
		}
	}
}

func (t *Tracker) beginLeadership(m *master) {
	close(t.current.superseded)
	t.current = &leadership{master: m, superseded: make(chan struct{})}
}

// markHung records that m has failed a probe, and cancels its pending calls so that they are
// retried elsewhere.
func (t *Tracker) markHung(m *master) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.log.Warn("a master does not answer", "addr", m.addr)
	m.cancelCalls()
	// Behind a proxy, the first suspect is the master that relays the tunnel.
	suspectsRelay := tunnel.IsURL(m.relayAddr()) && time.Now().After(m.avoidUntil)
	m.avoidUntil = time.Now().Add(hungAvoidPeriod)
	if m.relayAddr() != "" { // the hung master may be the tunnel's relay
		m.reroute(t.defaultRelay(m.addr))
	}
	if suspectsRelay {
		t.probeOtherTunnels(m)
		return
	}
	if t.current.master != m {
		return
	}
	// Forget the leader, but keep the known term. The other masters can then report m as the leader
	// of that same term again.
	t.known.leader = ""
	t.known.name = ""
	t.known.httpAddr = ""
	t.beginLeadership(nil)
}

// target is the master for one try of a call. It also has a context that cancels the try, and a
// channel that ends the backoff after it early.
type target struct {
	*master
	callScope     context.Context // cancelled when the call should be retried on another master
	leaderChanged <-chan struct{} // closed when another leader is known
}

// leaderTarget returns the leader as a target. If no leader is known, it returns the next master in
// round-robin order. If the leader's address is unusable, it returns a fallback.
func (t *Tracker) leaderTarget() target {
	t.mu.Lock()
	defer t.mu.Unlock()
	m := t.current.master
	if m == nil {
		m = t.rotate()
	} else if !t.isUsable(m) {
		m = t.fallbackMaster()
	}
	return target{m, m.leaderCalls.ctx, t.current.superseded}
}

// isLeader reports whether m is the known leader.
func (t *Tracker) isLeader(m *master) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.current.master == m
}

// nextTarget returns the next master in round-robin order as a target, and the number of masters.
func (t *Tracker) nextTarget() (target, int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	m := t.rotate()
	return target{m, m.calls.ctx, t.current.superseded}, len(t.rotation)
}

// rotate returns the next usable master in round-robin order. While a leader is known, it skips
// followers that have hung recently, because the leader can serve any call. The caller must hold
// mu.
func (t *Tracker) rotate() *master {
	// If no master is usable, return the first address, which is one that the user has configured.
	m := t.rotation[0]
	for range t.rotation {
		t.rotationIndex++
		next := t.rotation[t.rotationIndex%len(t.rotation)]
		if !t.isUsable(next) {
			continue
		}
		m = next
		if leader := t.current.master; leader == nil || leader == m || time.Now().After(m.avoidUntil) {
			break
		}
	}
	return m
}

// Position is the point in a cluster's log at which a response was produced.
type Position struct {
	Cluster     string
	Term, Index uint64
}

// Before reports whether p is behind q in the same cluster.
func (p Position) Before(q Position) bool {
	return p.Cluster == q.Cluster && (p.Term < q.Term || (p.Term == q.Term && p.Index < q.Index))
}

// PositionFromProto converts the API's message to a Position.
func PositionFromProto(p *taskraftv1.Position) Position {
	return Position{Cluster: p.GetClusterId(), Term: p.GetTerm(), Index: p.GetIndex()}
}

// Position returns the latest position that was passed to Observe.
func (t *Tracker) Position() Position {
	t.posMu.Lock()
	defer t.posMu.Unlock()
	return t.pos
}

// Observe records the position of a response. Within a cluster, the recorded position never moves
// backwards. A position of another cluster replaces it.
func (t *Tracker) Observe(p Position) {
	if p.Cluster == "" {
		return
	}
	t.posMu.Lock()
	defer t.posMu.Unlock()
	if !p.Before(t.pos) {
		t.pos = p
	}
}
