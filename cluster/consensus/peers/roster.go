package peers

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/consensus/transport"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/internal/clock/aligned"
)

// State is another master's last pong, and the time at which it was received.
type State struct {
	Pong
	At time.Time
	// wall is the estimated reading of the peer's wall clock at the moment when the pong was
	// received.
	wall   time.Time
	Offset time.Duration // the peer's wall clock minus ours, corrected by half the round trip
}

// Roster pings the other masters, and stores their responses.
type Roster struct {
	Port *transport.Port
	Name string // this master's name
	// Self is this master's server id. Adopt sets it before it is first used.
	Self          raft.ServerID
	Log           *slog.Logger
	WallClock     func() time.Time             // this master's wall clock
	OnChange      func()                       // called when a peer's Info, its Running flag or its serving term has changed
	OnUpgrade     func()                       // called when a peer has restarted with a higher feature level
	OnUnreachable func(name string, err error) // called for each master that did not respond to IdentifyAll
	// Removed is called when the leader reports that this node is no longer a member.
	Removed func()

	raft atomic.Pointer[raft.Raft] // the source of the member list, or nil before Start

	mu             sync.Mutex
	initial        []raft.Server // the members to use until Raft has a configuration
	states         map[raft.ServerID]State
	servingTerms   map[raft.ServerID]uint64 // the last term in which each peer is known to have served as the leader
	appliedIndexes map[raft.ServerID]uint64 // the highest applied index that each peer has reported
	// saved is a copy of what the data directory stores about the members. It is replaced as a
	// whole, and never modified in place.
	saved          datadir.Members
	advertised     map[raft.ServerID]string // the address that each peer advertised in its last ping
	nonMemberPongs int                      // consecutive pongs in which the leader did not list this node as a member
}

const (
	PingInterval = time.Second // the time between two rounds of pings
	PingTimeout  = time.Second // bounds one round of pings
	// PongTTL is how long after a pong its sender counts as reachable.
	PongTTL = 3 * PingInterval
	// nonMemberPongLimit is the number of consecutive pongs in which the leader must deny this
	// node's membership before the node considers itself removed.
	nonMemberPongLimit = 2
)

// Adopt initializes the roster from this master's cluster identity and the saved information about
// the members.
func (p *Roster) Adopt(self datadir.State, known datadir.Members) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.Self = raft.ServerID(self.ServerID())
	p.states = map[raft.ServerID]State{}
	p.servingTerms = map[raft.ServerID]uint64{}
	p.appliedIndexes = map[raft.ServerID]uint64{}
	p.initial = InitialConfiguration(self).Servers
	p.saved = known
	p.advertised = map[raft.ServerID]string{}
}

// Start makes the roster use Raft's configuration as the member list.
func (p *Roster) Start(r *raft.Raft) { p.raft.Store(r) }

// SetInitialMembers replaces the members that are used until Raft has a configuration. It is for a
// member list from the data directory, which may have changed since the cluster was formed.
func (p *Roster) SetInitialMembers(members []raft.Server) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.initial = members
}

// List returns the names of the other members, and the addresses at which they are dialed.
func (p *Roster) List() (list []Peer) {
	for _, s := range p.Others() {
		list = append(list, Peer{Name: NameOf(s.ID), Raft: p.Port.AddrOf(Endpoint(s))})
	}
	return list
}

// Servers returns the members in Raft's configuration, or nil if Raft has none yet. The slice
// belongs to Raft, so the caller must not modify it.
func (p *Roster) Servers() []raft.Server {
	if r := p.raft.Load(); r != nil {
		return r.GetConfiguration().Configuration().Servers
	}
	return nil
}

// Others returns the current members, except for this master.
func (p *Roster) Others() []raft.Server {
	all := p.Servers()
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(all) == 0 {
		all = p.initial
	}
	return slices.DeleteFunc(slices.Clone(all), func(s raft.Server) bool { return s.ID == p.Self })
}

// Run pings every other master once per PingInterval, until ctx is done.
func (p *Roster) Run(ctx context.Context) {
	p.PingAll(ctx, PingTimeout)
	for await.Sleep(ctx, aligned.Next(PingInterval)) {
		p.PingAll(ctx, PingTimeout)
	}
}

// KeepConnectionsReady keeps connections open to all responding members, so that this master can
// use them immediately if it wins an election. It runs until ctx is done.
func (p *Roster) KeepConnectionsReady(ctx context.Context) {
	for {
		var to []transport.Peer
		for _, o := range p.Others() {
			if s, ok := p.FreshState(o.ID); ok && s.Running {
				to = append(to, Endpoint(o))
			}
		}
		p.Port.MaintainSpareConns(ctx, to)
		if !await.Sleep(ctx, aligned.Next(PingInterval)) {
			return
		}
	}
}

// Ping requests a member's status, and stores the response.
func (p *Roster) Ping(ctx context.Context, to raft.Server) error {
	start, wall := time.Now(), p.WallClock()
	var pong Pong
	if err := p.Call(ctx, to, MethodPing, struct{}{}, &pong); err != nil {
		return err
	}
	now := time.Now()
	middle := wall.Add(now.Sub(start) / 2)
	s := State{Pong: pong, At: now, wall: time.Unix(0, pong.Wall).Add(now.Sub(start) / 2), Offset: time.Unix(0, pong.Wall).Sub(middle.Round(0))}
	id := to.ID
	p.mu.Lock()
	previous, known := p.states[id]
	p.states[id] = s
	p.appliedIndexes[id] = max(p.appliedIndexes[id], pong.Applied)
	if pong.Serves > 0 && pong.Serves == pong.Term { // only the leader's member list is authoritative
		p.nonMemberPongs++
		if !pong.Stranger {
			p.nonMemberPongs = 0
		}
	}
	removed := p.nonMemberPongs >= nonMemberPongLimit
	p.mu.Unlock()
	if removed {
		p.Removed()
	}
	if known && previous.Level < pong.Level {
		p.OnUpgrade()
	}
	p.RecordServing(id, pong.Serves)
	if !known || previous.Info != pong.Info || previous.Running != pong.Running || previous.Upgrade != pong.Upgrade {
		p.OnChange()
	}
	return nil
}

// RecordServing records that a master has reported serving as the leader of a term.
func (p *Roster) RecordServing(id raft.ServerID, term uint64) {
	p.mu.Lock()
	changed := term > p.servingTerms[id]
	if changed {
		p.servingTerms[id] = term
	}
	p.mu.Unlock()
	if changed {
		p.OnChange()
	}
}

// LastServingTerm returns the last term in which a master is known to have served as the leader.
func (p *Roster) LastServingTerm(id raft.ServerID) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.servingTerms[id]
}

// AnnounceServing notifies every other master that this master is serving as the leader of term.
func (p *Roster) AnnounceServing(ctx context.Context, term uint64) {
	ctx, cancel := context.WithTimeout(ctx, PingTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, o := range p.Others() {
		wg.Go(func() {
			if err := p.Call(ctx, o, MethodServing, Serving{term}, nil); err != nil {
				p.Log.Debug("failed to notify peer of new leader", slog.String("peer", NameOf(o.ID)), slog.Any("err", err))
			}
		})
	}
	wg.Wait()
}

// LastState returns the last State received from a master, however old. It returns false if there
// is none.
func (p *Roster) LastState(id raft.ServerID) (State, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	s, ok := p.states[id]
	return s, ok
}

// FreshState is like LastState, but also returns false if the State is older than PongTTL.
func (p *Roster) FreshState(id raft.ServerID) (State, bool) {
	s, ok := p.LastState(id)
	return s, ok && time.Since(s.At) < PongTTL
}

// AllRunning reports whether every other master has recently reported that its Raft is running.
func (p *Roster) AllRunning() bool {
	for _, o := range p.Others() {
		if s, ok := p.FreshState(o.ID); !ok || !s.Running {
			return false
		}
	}
	return true
}

// Clocks returns the clock offsets of the voters that respond. It computes them against the current
// reading of this master's clock. If that clock has just jumped, the offsets from the last pings
// would make all clocks appear to agree with it.
func (p *Roster) Clocks() leader.Clocks { return p.clocksFrom(p.FreshState) }

func (p *Roster) clocksFrom(status func(raft.ServerID) (State, bool)) leader.Clocks {
	c, wall := leader.Clocks{Voters: 1}, p.WallClock().Round(0)
	for _, o := range p.Others() {
		if o.Suffrage != raft.Voter {
			continue
		}
		c.Voters++
		if s, ok := status(o.ID); ok {
			c.Others = append(c.Others, s.wall.Add(time.Since(s.At)).Sub(wall))
		}
	}
	return c
}

// ReadClocks pings the other masters, and returns the clocks of only those voters that respond to this ping.
func (p *Roster) ReadClocks(ctx context.Context) leader.Clocks {
	clocksOf := func(got Responses) leader.Clocks {
		return p.clocksFrom(func(id raft.ServerID) (State, bool) {
			s, ok := got[id]
			return s, ok
		})
	}
	return clocksOf(p.RollCall(ctx, PongTTL, func(got Responses) bool { return clocksOf(got).HasMajority() }))
}

// EnsureClocks pings the other masters with a short timeout, unless the clocks of a quorum are
// already known.
func (p *Roster) EnsureClocks(ctx context.Context) {
	if !p.Clocks().HasMajority() {
		p.PingAll(ctx, OptionalTimeout)
	}
}

// Unresponsive returns the names of the members that have not responded within PongTTL.
func (p *Roster) Unresponsive() (names []string) {
	for _, s := range p.Others() {
		if _, ok := p.FreshState(s.ID); !ok {
			names = append(names, NameOf(s.ID))
		}
	}
	return names
}

// AppliedIndexes returns the highest applied index that each other master has reported, by server
// id.
func (p *Roster) AppliedIndexes() map[string]uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	out := make(map[string]uint64, len(p.appliedIndexes))
	for id, index := range p.appliedIndexes {
		out[string(id)] = index
	}
	return out
}
