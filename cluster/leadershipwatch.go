package cluster

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/internal/notify"
)

// leadershipWatch turns Raft's notices into calls of the engine, which serves once the
// first entry of the term has applied, and ends that before anything else happens when
// leadership goes.
//
//	notice true ──► begin ──► serving ──► notice false, isolation ──► end
//	                  └ fails: end, hand over, try again
//
// One goroutine, run, makes all calls to the engine, so they never overlap.
type leadershipWatch struct {
	raft   *raft.Raft
	engine *leader.Engine
	log    *slog.Logger
	self   raft.ServerID
	known  *notify.Value[leader.Leader]
	// locate finds a master's addresses; empty when unknown.
	locate func(id raft.ServerID) (grpc, http string)
	// serves reports whether another master serves as the leader of a term. Until
	// then no leader is named: clients that go there would be turned away.
	serves func(id raft.ServerID, term uint64) bool
	// transfer hands leadership over after a failed begin.
	transfer func(context.Context) error
	// readClocks finds out the time by a majority of the masters, which a term begins with.
	readClocks func(context.Context)
	wake       notify.Wakeup
	elected    atomic.Uint64 // terms that this node served in

	mu       sync.Mutex
	now      claim
	isolated bool
}

// claim is what Raft last said: a new generation with each notice, since "true"
// while already leading means lost and won again.
type claim struct {
	leads      bool
	generation uint64
	term       uint64
}

// retryBegin is the pause after a failed begin: within it a hand-over moves on.
const retryBegin = 100 * time.Millisecond

// listen drains Raft's notices, which block its main loop, until they end.
func (g *leadershipWatch) listen(ctx context.Context, notices <-chan bool) {
	for {
		select {
		case leads := <-notices:
			g.mu.Lock()
			g.now = claim{leads: leads, generation: g.now.generation + 1, term: g.raft.CurrentTerm()}
			g.mu.Unlock()
			g.wake.Notify()
		case <-ctx.Done():
			return
		}
	}
}

// isolate withdraws the claim while the node keeps apart. A single master still
// leads when it comes back, in a new generation.
func (g *leadershipWatch) isolate(on bool) {
	g.mu.Lock()
	g.isolated = on
	g.now.generation++
	g.mu.Unlock()
	g.wake.Notify()
}

func (g *leadershipWatch) claim() claim {
	g.mu.Lock()
	defer g.mu.Unlock()
	c := g.now
	c.leads = c.leads && !g.isolated
	return c
}

// run serves whatever is claimed until ctx ends.
func (g *leadershipWatch) run(ctx context.Context) {
	var serving claim
	defer func() {
		if serving.leads {
			g.engine.End(g.other())
		}
	}()
	var retry <-chan time.Time
	for {
		c := g.claim()
		if serving.leads && c != serving {
			serving = claim{}
			g.engine.End(g.other())
			g.log.Debug("leadership lost", slog.Uint64("term", c.term))
		}
		retry = nil
		if c.leads && !serving.leads {
			if g.begin(ctx, c) {
				serving = c
			} else if g.claim().leads {
				retry = time.After(retryBegin)
			}
		}
		g.announce(serving)
		select {
		case <-g.wake:
		case <-retry:
		case <-ctx.Done():
			return
		}
	}
}

// begin has the engine serve, or revokes and offers leadership to another master.
func (g *leadershipWatch) begin(ctx context.Context, c claim) bool {
	g.readClocks(ctx)
	err := g.engine.Begin(c.term)
	if err == nil {
		g.elected.Add(1)
		return true
	}
	g.engine.End(g.other())
	if g.claim() != c || ctx.Err() != nil {
		return false // lost in the meantime: nothing to revoke
	}
	g.log.Warn("leadership could not be taken up", slog.Uint64("term", c.term), slog.Any("err", err))
	if err := g.transfer(ctx); err != nil {
		g.log.Debug("leadership not handed over", slog.Any("err", err))
	}
	return false
}

// announce publishes which master leads, as far as this node knows.
func (g *leadershipWatch) announce(serving claim) {
	var lead leader.Leader
	if serving.leads {
		lead = leader.Leader{Name: peers.NameOf(g.self), Term: serving.term, Self: true}
		lead.GRPC, lead.HTTP = g.locate(g.self)
	} else {
		lead = g.other()
	}
	before, _ := g.known.Get()
	if lead == before {
		return
	}
	// The engine comes first, so that a caller who has seen the leader in the status is also redirected to it.
	if !lead.Self {
		g.engine.LeaderChanged(lead)
	}
	g.known.Set(lead)
	if lead.Name != "" && (lead.Name != before.Name || lead.Term != before.Term) {
		g.log.Info("leader", slog.String("leader", lead.Name), slog.Uint64("term", lead.Term), slog.Bool("self", lead.Self))
	}
}

// other returns the leader if it is another master, and serves.
func (g *leadershipWatch) other() leader.Leader {
	_, id := g.raft.LeaderWithID()
	term := g.raft.CurrentTerm()
	if id == "" || id == g.self || !g.serves(id, term) {
		return leader.Leader{Term: term}
	}
	grpc, http := g.locate(id)
	return leader.Leader{Name: peers.NameOf(id), GRPC: grpc, HTTP: http, Term: term}
}
