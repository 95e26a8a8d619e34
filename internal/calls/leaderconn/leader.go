package leaderconn

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// errNewLeader ends calls to a master whose leadership is over.
var errNewLeader = errors.New("another master is now the leader")

// knownLeader is the latest leader that the Follower knows of. It only moves forward
// within one cluster.
type knownLeader struct {
	cluster string
	term    uint64
	leader  string // gRPC address, empty: unknown in this term
	name    string
	http    string
}

// leadership is the time from one known leader to the next.
type leadership struct {
	master     *master       // nil: no leader is known; guarded by Tracker.mu
	superseded chan struct{} // closed when another leadership begins
}

// Leader returns the known leader; without an address there is none.
func (t *Tracker) Leader() *taskraftv1.LeaderInfo {
	t.mu.Lock()
	defer t.mu.Unlock()
	known := t.known
	return &taskraftv1.LeaderInfo{Name: known.name, Grpc: known.leader, Http: known.http, Term: known.term, ClusterId: known.cluster}
}

// Learn takes in a LeaderInfo that came over a stream, from the master with the
// address from (empty: the present leader).
func (t *Tracker) Learn(info *taskraftv1.LeaderInfo, from string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if from == "" {
		from = t.known.leader
	}
	t.learnLocked(info, from)
}

// learnLocked is Learn with mu held.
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
		// A list may lack the leader: members announce their addresses one by one.
		t.setMasters(slices.Concat([]string{leader, known.leader}, masters))
	}
	switch {
	case info.GetTerm() > known.term:
	case leader == known.leader:
		return
	case known.leader == "":
	case from == known.leader || from == leader:
		// These two are reliable. A third master may pair a new term with the old
		// leader for a moment.
	default:
		return
	}
	known.term, known.leader, known.name, known.http = info.GetTerm(), leader, info.GetName(), info.GetHttp()
	t.followLeader()
}

// followLeader makes the known leader the target of calls. Called with mu held.
func (t *Tracker) followLeader() {
	if t.known.leader == "" {
		// Calls under way on the old leader go on: it is alive or its connection
		// breaks, and either answers them.
		t.current.master = nil
		t.log.Debug("no leader is known", "term", t.known.term)
		return
	}
	m := t.masters[t.known.leader]
	if m == nil {
		t.current.master = nil // in any case the old leader does not lead any more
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
	m.reconnect() // it may have been down until a moment ago, but leads now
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

// markHung marks m as hung: calls that wait for it are repeated elsewhere.
func (t *Tracker) markHung(m *master) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.log.Warn("a master does not answer", "addr", m.addr)
	m.cancelCalls()
	m.avoidUntil = time.Now().Add(hungAvoidPeriod)
	if m.relayAddr() != "" { // the master that relays it may be the one that hangs
		m.reroute(t.defaultRelay(m.addr))
	}
	if t.current.master != m {
		return
	}
	t.known.leader, t.known.name, t.known.http = "", "", "" // within this term others may still name it
	t.beginLeadership(nil)
}

// target is a master to call, and what ends the call early.
type target struct {
	*master
	callScope     context.Context // ends when the answer should come from elsewhere
	leaderChanged <-chan struct{} // closed when another leader is known
}

// leaderTarget returns the leader as a target, or, when none is known, the next master
// in rotation.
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

// isLeader reports whether m is the leader, as far as is known.
func (t *Tracker) isLeader(m *master) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.current.master == m
}

// nextTarget returns the next master in rotation as a target, and how many there are.
func (t *Tracker) nextTarget() (target, int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	m := t.rotate()
	return target{m, m.calls.ctx, t.current.superseded}, len(t.rotation)
}

// rotate returns the next usable master. While a leader is known, which can answer every call, it skips
// followers that have hung lately. Called with mu held.
func (t *Tracker) rotate() *master {
	m := t.rotation[0] // a configured address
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

// Position is how far a cluster had come when it answered.
type Position struct {
	Cluster     string
	Term, Index uint64
}

// Before reports whether p is behind q in the same cluster.
func (p Position) Before(q Position) bool {
	return p.Cluster == q.Cluster && (p.Term < q.Term || p.Term == q.Term && p.Index < q.Index)
}

// PositionFromProto converts the API's message.
func PositionFromProto(p *taskraftv1.Position) Position {
	return Position{Cluster: p.GetClusterId(), Term: p.GetTerm(), Index: p.GetIndex()}
}

// Position returns the furthest position seen in an answer.
func (t *Tracker) Position() Position {
	t.posMu.Lock()
	defer t.posMu.Unlock()
	return t.pos
}

// Observe notes the position of an answer. It never goes back within a cluster;
// another cluster starts over.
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
