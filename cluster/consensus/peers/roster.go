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

// State is what this node knows of another one, and since when.
type State struct {
	Pong
	At     time.Time
	wall   time.Time     // its wall clock at that time
	Offset time.Duration // its wall clock minus ours, corrected by half the round trip
}

// Roster asks the other masters and remembers what they said.
type Roster struct {
	Port          *transport.Port
	Name          string        // of this master
	Self          raft.ServerID // set at adoption, before any use
	Log           *slog.Logger
	WallClock     func() time.Time             // this master's wall clock
	OnChange      func()                       // something new about a peer
	OnUpgrade     func()                       // a peer has come back with a newer version
	OnUnreachable func(name string, err error) // a master did not answer IdentifyAll
	// Removed: the leader says that this node is no member any more.
	Removed func()

	raft atomic.Pointer[raft.Raft] // its configuration has the members; nil before it runs

	mu             sync.Mutex
	initial        []raft.Server // the members before Raft has a configuration
	states         map[raft.ServerID]State
	servingTerms   map[raft.ServerID]uint64 // the last term each was heard to serve in
	appliedIndexes map[raft.ServerID]uint64 // the last entry each was heard to have applied
	saved          datadir.Members          // as on disk; replaced, not changed
	advertised     map[raft.ServerID]string // the address that each gave in its last ping
	nonMemberPongs int                      // pongs in a row in which the leader did not know this node
}

const (
	PingInterval = time.Second // the interval of pings
	PingTimeout  = time.Second // bounds one round of them
	// PongTTL is how long a pong counts as "reachable".
	PongTTL = 3 * PingInterval
	// pongsUntilRemoved pongs of a leader that does not know this node, it was removed.
	pongsUntilRemoved = 2
)

// Adopt sets which masters to ask.
func (p *Roster) Adopt(self datadir.State, known datadir.Members) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.Self = raft.ServerID(self.ServerID())
	p.states, p.servingTerms, p.appliedIndexes = map[raft.ServerID]State{}, map[raft.ServerID]uint64{}, map[raft.ServerID]uint64{}
	p.initial, p.saved, p.advertised = InitialConfiguration(self).Servers, known, map[raft.ServerID]string{}
}

// Start takes the members from Raft's configuration from now on.
func (p *Roster) Start(r *raft.Raft) { p.raft.Store(r) }

// SetInitialMembers sets the members that the data names, which may have changed since the cluster was
// formed.
func (p *Roster) SetInitialMembers(members []raft.Server) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.initial = members
}

// List returns the other members by name and by the address at which they are dialled.
func (p *Roster) List() (list []Peer) {
	for _, s := range p.Others() {
		list = append(list, Peer{Name: NameOf(s.ID), Raft: p.Port.AddrOf(Endpoint(s))})
	}
	return list
}

// Servers returns the members that Raft knows, none before it has learnt of any. The
// caller must not change the list: it is Raft's own.
func (p *Roster) Servers() []raft.Server {
	if r := p.raft.Load(); r != nil {
		return r.GetConfiguration().Configuration().Servers
	}
	return nil
}

// Others returns the other members as they are now.
func (p *Roster) Others() []raft.Server {
	all := p.Servers()
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(all) == 0 {
		all = p.initial
	}
	return slices.DeleteFunc(slices.Clone(all), func(s raft.Server) bool { return s.ID == p.Self })
}

// Run pings every other master once a second until ctx ends.
func (p *Roster) Run(ctx context.Context) {
	p.PingAll(ctx, PingTimeout)
	for await.Sleep(ctx, aligned.Next(PingInterval)) {
		p.PingAll(ctx, PingTimeout)
	}
}

// KeepConnectionsReady keeps connections ready for an election that this master may win, to all members
// that answer.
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

// Ping asks a member for its state, and remembers the answer.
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
	if pong.Serves > 0 && pong.Serves == pong.Term { // only the leader knows the members for certain
		p.nonMemberPongs++
		if !pong.Stranger {
			p.nonMemberPongs = 0
		}
	}
	removed := p.nonMemberPongs >= pongsUntilRemoved
	p.mu.Unlock()
	if removed {
		p.Removed()
	}
	if known && previous.Level < pong.Level {
		p.OnUpgrade()
	}
	p.RecordServing(id, pong.Serves)
	if !known || previous.Info != pong.Info || previous.Running != pong.Running {
		p.OnChange()
	}
	return nil
}

// RecordServing notes the term that a master says it serves in.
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

// LastServingTerm returns the last term that a master was heard to serve in.
func (p *Roster) LastServingTerm(id raft.ServerID) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.servingTerms[id]
}

// AnnounceServing tells every other master that this one serves.
func (p *Roster) AnnounceServing(ctx context.Context, term uint64) {
	ctx, cancel := context.WithTimeout(ctx, PingTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, o := range p.Others() {
		wg.Go(func() {
			if err := p.Call(ctx, o, MethodServing, Serving{term}, nil); err != nil {
				p.Log.Debug("peer not told of this leader", slog.String("peer", NameOf(o.ID)), slog.Any("err", err))
			}
		})
	}
	wg.Wait()
}

// LastState returns the last sight of a master.
func (p *Roster) LastState(id raft.ServerID) (State, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	s, ok := p.states[id]
	return s, ok
}

// FreshState returns the last sight of a master if it is reachable.
func (p *Roster) FreshState(id raft.ServerID) (State, bool) {
	s, ok := p.LastState(id)
	return s, ok && time.Since(s.At) < PongTTL
}

// AllRunning reports whether the Raft of every other master runs.
func (p *Roster) AllRunning() bool {
	for _, o := range p.Others() {
		if s, ok := p.FreshState(o.ID); !ok || !s.Running {
			return false
		}
	}
	return true
}

// Clocks returns the clocks of the voters that respond. They are compared with this master's clock as it is
// now: if that has just jumped, the offsets of the last pings would make all clocks seem to agree with it.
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

// EnsureClocks briefly pings the other masters, unless a majority of the clocks is known.
func (p *Roster) EnsureClocks(ctx context.Context) {
	if !p.Clocks().HasMajority() {
		p.PingAll(ctx, OptionalTimeout)
	}
}

// Unresponsive returns the names of the members that do not respond.
func (p *Roster) Unresponsive() (names []string) {
	for _, s := range p.Others() {
		if _, ok := p.FreshState(s.ID); !ok {
			names = append(names, NameOf(s.ID))
		}
	}
	return names
}

// AppliedIndexes returns the last entry that each other master is known to have applied.
func (p *Roster) AppliedIndexes() map[string]uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	out := make(map[string]uint64, len(p.appliedIndexes))
	for id, index := range p.appliedIndexes {
		out[string(id)] = index
	}
	return out
}
