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
	master *master       // nil: no leader is known; guarded by Tracker.mu
	over   chan struct{} // closed when another leadership begins
}

// Leader returns the known leader; without an address there is none.
func (f *Tracker) Leader() *taskraftv1.LeaderInfo {
	f.mu.Lock()
	defer f.mu.Unlock()
	b := f.known
	return &taskraftv1.LeaderInfo{Name: b.name, Grpc: b.leader, Http: b.http, Term: b.term, ClusterId: b.cluster}
}

// Learn takes in a LeaderInfo that came over a stream, from the master with the
// address from (empty: the present leader).
func (f *Tracker) Learn(info *taskraftv1.LeaderInfo, from string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if from == "" {
		from = f.known.leader
	}
	f.learn(info, from)
}

// learn is Learn with mu held.
func (f *Tracker) learn(info *taskraftv1.LeaderInfo, from string) {
	if f.ctx.Err() != nil {
		return
	}
	b, id := &f.known, info.GetClusterId()
	if id != "" && id != b.cluster {
		if b.cluster != "" {
			f.log.Warn("the masters now belong to a different cluster", "was", b.cluster, "is", id)
		}
		*b = knownLeader{cluster: id}
	}
	if info.GetTerm() < b.term {
		return
	}
	leader := info.GetGrpc()
	if masters := info.GetMasters(); len(masters) > 0 {
		// A list may lack the leader: members announce their addresses one by one.
		f.setMasters(slices.Concat([]string{leader, b.leader}, masters))
	}
	switch {
	case info.GetTerm() > b.term:
	case leader == b.leader:
		return
	case b.leader == "":
	case from == b.leader || from == leader:
		// These two are reliable. A third master may pair a new term with the old
		// leader for a moment.
	default:
		return
	}
	b.term, b.leader, b.name, b.http = info.GetTerm(), leader, info.GetName(), info.GetHttp()
	f.followLeader()
}

// followLeader makes the known leader the target of calls. Called with mu held.
func (f *Tracker) followLeader() {
	if f.known.leader == "" {
		// Calls under way on the old leader go on: it is alive or its connection
		// breaks, and either answers them.
		f.current.master = nil
		f.log.Debug("no leader is known", "term", f.known.term)
		return
	}
	m := f.masters[f.known.leader]
	if m == nil {
		f.current.master = nil // in any case the old leader does not lead any more
		if checkAddr(f.known.leader) != nil || len(f.masters) >= maxMasters {
			f.log.Warn("the leader's address is not usable", "addr", f.known.leader)
			return
		}
		var err error
		if m, err = f.addMaster(f.known.leader); err != nil {
			f.log.Warn("the leader's address is not usable", "addr", f.known.leader, "err", err)
			return
		}
	}
	f.log.Debug("following the leader", "addr", m.addr, "term", f.known.term)
	m.reconnect() // it may have been down until a moment ago, but leads now
	m.watchNow()
	f.beginLeadership(m)
	for _, other := range f.order {
		if other != m {
			other.cancelLeaderCalls()
		}
	}
}

func (f *Tracker) beginLeadership(m *master) {
	close(f.current.over)
	f.current = &leadership{master: m, over: make(chan struct{})}
}

// hung marks m as hung: calls that wait for it are repeated elsewhere.
func (f *Tracker) hung(m *master) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.log.Warn("a master does not answer", "addr", m.addr)
	m.cancelCalls()
	m.avoidUntil = time.Now().Add(avoidFor)
	if m.entryAddr() != "" { // the master that relays it may be the one that hangs
		m.reroute(f.usualEntry(m.addr))
	}
	if f.current.master != m {
		return
	}
	f.known.leader, f.known.name, f.known.http = "", "", "" // within this term others may still name it
	f.beginLeadership(nil)
}

// target is a master to call, and what ends the call early.
type target struct {
	*master
	bound context.Context // ends when the answer should come from elsewhere
	over  <-chan struct{} // closed when another leader is known
}

// leader returns the leader as a target, or, when none is known, the next master
// in rotation.
func (f *Tracker) leader() target {
	f.mu.Lock()
	defer f.mu.Unlock()
	m := f.current.master
	if m == nil {
		m = f.rotate()
	} else if !f.usable(m) {
		m = f.detour()
	}
	return target{m, m.leaderCalls.ctx, f.current.over}
}

// leads reports whether m is the leader, as far as is known.
func (f *Tracker) leads(m *master) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.current.master == m
}

// nextMaster returns the next master in rotation as a target, and how many there are.
func (f *Tracker) nextMaster() (target, int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	m := f.rotate()
	return target{m, m.calls.ctx, f.current.over}, len(f.order)
}

// rotate returns the next usable master. While a leader is known, which can answer every call, it skips
// followers that have hung lately. Called with mu held.
func (f *Tracker) rotate() *master {
	m := f.order[0] // a configured address
	for range f.order {
		f.next++
		next := f.order[f.next%len(f.order)]
		if !f.usable(next) {
			continue
		}
		m = next
		if leader := f.current.master; leader == nil || leader == m || time.Now().After(m.avoidUntil) {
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
func (f *Tracker) Position() Position {
	f.posMu.Lock()
	defer f.posMu.Unlock()
	return f.pos
}

// Observe notes the position of an answer. It never goes back within a cluster;
// another cluster starts over.
func (f *Tracker) Observe(p Position) {
	if p.Cluster == "" {
		return
	}
	f.posMu.Lock()
	defer f.posMu.Unlock()
	if !p.Before(f.pos) {
		f.pos = p
	}
}
