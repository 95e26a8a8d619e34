package failover

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/consensus/transport"
	"github.com/taskraft/taskraft/internal/notify"
)

// Config is what a Watcher needs.
type Config struct {
	Raft         *raft.Raft
	Transport    *transport.Raft
	Port         *transport.Port
	Peers        *peers.Roster
	Log          *slog.Logger
	FsyncP99     func() time.Duration
	MinStagger   time.Duration                   // the shortest turn of a candidate; 0: defaultMinStagger
	LastVoteTerm func() (term uint64, err error) // this node's last vote
	Heartbeat    time.Duration                   // Raft's timeout
}

// Watcher acts on the seen death of the leader's process, long before the
// timers would. Every follower watches the leader over its own connection. One that
// sees it die tells the other voters at once, with the end of its log; once a
// majority of the voters has seen the same death, the one with the longest log
// stands for election, because the others would refuse any other. Safety
// never depends on any of this: it is an election like any other.
//
// A leader whose machine falls silent is replaced in the same way: see silence.go.
type Watcher struct {
	Config
	period silencePeriod
	absent absentVoters

	wake            notify.Wakeup // leader, term or members may have changed
	stoodAfterDeath atomic.Uint64 // elections stood for after a death
	yielded         atomic.Uint64 // elections left to another
	watching        atomic.Bool   // the leader's process, right now

	stoodAfterSilence atomic.Uint64  // elections stood for after a silence
	background        sync.WaitGroup // run waits for it

	mu            sync.Mutex
	reports       map[Death]map[raft.ServerID]peers.LogEnd
	reportArrived notify.Wakeup
	lastStood     electionKey
	lastStoodAt   time.Time
	suspicion     suspicion
}

// New returns a Watcher, which only answers other masters before Run.
func New(cfg Config) *Watcher {
	cfg.MinStagger = cmp.Or(cfg.MinStagger, defaultMinStagger)
	return &Watcher{
		Config: cfg, period: silencePeriod{timeout: cfg.Heartbeat},
		wake: notify.NewWakeup(), reportArrived: notify.NewWakeup(), reports: map[Death]map[raft.ServerID]peers.LogEnd{},
	}
}

// Wake reports that the leader, the term or the members may have changed. It does not block.
func (f *Watcher) Wake() { f.wake.Notify() }

// Stats counts the elections that this master stood for, and those that it left to another.
type Stats struct {
	AfterDeath, AfterSilence, Passed uint64
	Watching                         bool // it is connected to the leader's process now
}

// Stats returns the figures since the start.
func (f *Watcher) Stats() Stats {
	return Stats{AfterDeath: f.stoodAfterDeath.Load(), AfterSilence: f.stoodAfterSilence.Load(), Passed: f.yielded.Load(), Watching: f.watching.Load()}
}

// Death is one process's end: the leader, its process, the term it led.
type Death struct {
	Leader string
	Boot   string
	Term   uint64
}

// DeathReport is what an observer tells the others.
type DeathReport struct {
	Death
	LogTerm, LogIndex uint64
}

type electionKey struct {
	leader string
	term   uint64
}

// watchedLeader is the leader whose death would matter to this node now.
type watchedLeader struct {
	server raft.Server
	term   uint64
}

func (t watchedLeader) key() electionKey { return electionKey{string(t.server.ID), t.term} }

const (
	defaultMinStagger   = 60 * time.Millisecond
	minElectionInterval = 5 * time.Second
	// drainTimeout bounds the wait for what the dead leader had still sent.
	drainTimeout = 50 * time.Millisecond
	rewatchDelay = 100 * time.Millisecond
	// idlePollInterval is how long a node that watches no leader waits for a wakeup. One comes
	// for all that is in the log; a vote may also come with a snapshot, whose members
	// Raft takes over after the table, and says nothing.
	idlePollInterval = time.Second
)

// Run watches the leader, whichever it is, until ctx ends.
func (f *Watcher) Run(ctx context.Context) {
	defer f.background.Wait()
	for {
		if t, ok := f.Target(); ok {
			switch died, silent := f.watchLeader(ctx, t); {
			case died && f.standAfterFailedCandidate(ctx, t):
				f.stoodAfterDeath.Add(1)
			case !died && silent && f.standAfterFailedCandidate(ctx, t):
				f.stoodAfterSilence.Add(1)
			}
			f.wake.Notify() // it may have been notified of a leader
		}
		select {
		case <-f.wake:
		case <-time.After(idlePollInterval):
		case <-ctx.Done():
			return
		}
	}
}

// Target returns the present leader if this node is a follower and a voter.
func (f *Watcher) Target() (watchedLeader, bool) {
	_, id := f.Raft.LeaderWithID()
	if id == "" || id == f.Peers.Self || f.Raft.State() != raft.Follower {
		return watchedLeader{}, false
	}
	t := watchedLeader{term: f.Raft.CurrentTerm()}
	voter := false
	for _, s := range peers.Voters(f.Raft) {
		if s.ID == id {
			t.server = s
		}
		voter = voter || s.ID == f.Peers.Self
	}
	return t, voter && t.server.ID != ""
}

// watchLeader watches t until it is no longer the leader of this term, and reports whether
// it died or was silent.
func (f *Watcher) watchLeader(runCtx context.Context, t watchedLeader) (died, silent bool) {
	ctx, cancel := context.WithCancel(runCtx)
	var wg sync.WaitGroup
	wg.Go(func() {
		defer cancel()
		for {
			select {
			case <-f.wake:
				if current, ok := f.Target(); !ok || current != t {
					return
				}
			case <-ctx.Done():
				return
			}
		}
	})
	wg.Go(func() { died = f.watchProcess(ctx, t) })
	watch, silent := f.watchSilence(ctx, t)
	wg.Wait()
	if silent && !died && watch.sawPeerInTerm.Load() {
		f.checkFalseSuspicion(runCtx, t, watch.lastHeard)
	}
	return died, silent
}

// watchProcess runs until ctx ends, and reports whether the leader's process died.
func (f *Watcher) watchProcess(ctx context.Context, t watchedLeader) (died bool) {
	for ctx.Err() == nil {
		w, err := f.Port.Watch(ctx, peers.Endpoint(t.server))
		if err == nil {
			f.watching.Store(true)
			var d transport.Death
			d, err = w.Wait(ctx)
			f.watching.Store(false)
			if err == nil {
				f.reportDeath(ctx, t, d)
				<-ctx.Done() // the next leader, or the same one in a new term, wakes the watcher
				return true
			}
		}
		f.Log.Debug("leader not watched", slog.String("leader", string(t.server.ID)), slog.Any("err", err))
		await.Sleep(ctx, rewatchDelay)
	}
	return false
}

// reportDeath tells the other voters and, when it is this node's turn, stands for
// election. ctx ends when leader or term change.
func (f *Watcher) reportDeath(ctx context.Context, t watchedLeader, d transport.Death) {
	f.Log.Debug("leader's process died", slog.String("leader", d.Peer.ID), slog.String("how", d.How.String()))
	drainCtx, cancel := context.WithTimeout(ctx, drainTimeout)
	f.Port.AwaitRaftConnsClosed(drainCtx, d.Peer.ID)
	cancel()
	key := Death{Leader: d.Peer.ID, Boot: d.Boot, Term: t.term}
	end := peers.EndOfLog(f.Raft)
	reportCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), peers.PingTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, s := range peers.Voters(f.Raft) {
		if s.ID == f.Peers.Self || s.ID == t.server.ID {
			continue
		}
		wg.Go(func() {
			if err := sendReport(reportCtx, f.Peers, s, DeathReport{key, end.Term, end.Index}); err != nil {
				f.Log.Debug("death not reported", slog.String("peer", string(s.ID)), slog.Any("err", err))
			}
		})
	}
	f.addReport(key, f.Peers.Self, end)
	f.awaitTurn(ctx, t, key)
	// The others need this report also when this node stands before it is on its way.
	defer time.AfterFunc(f.stagger(), cancel).Stop()
	wg.Wait()
}

// awaitTurn waits for this node's turn and takes it, unless another has taken its own.
func (f *Watcher) awaitTurn(ctx context.Context, t watchedLeader, key Death) {
	var quorumSince time.Time
	for ctx.Err() == nil {
		var turn <-chan time.Time
		if rank, ok := f.Rank(key); ok {
			if quorumSince.IsZero() {
				quorumSince = time.Now()
			}
			wait := time.Duration(rank) * f.stagger()
			remaining := wait - time.Since(quorumSince)
			if remaining <= 0 {
				if rank > 0 && f.hasRival(ctx, key) {
					f.yielded.Add(1)
				} else if f.standForElection(ctx, t) {
					f.stoodAfterDeath.Add(1)
				}
				return
			}
			turn = time.After(remaining)
		}
		select {
		case <-f.reportArrived:
		case <-turn:
		case <-ctx.Done():
		}
	}
}

// hasRival reports whether another observer stands for election already. A candidate writes its
// term before it asks for votes, so on a disk that stalls it is not heard from. A second one would
// split the vote, which only the timers end.
func (f *Watcher) hasRival(ctx context.Context, key Death) bool {
	ctx, cancel := context.WithTimeout(ctx, f.stagger())
	defer cancel()
	f.mu.Lock()
	observers := maps.Clone(f.reports[key])
	f.mu.Unlock()
	return slices.ContainsFunc(peers.Voters(f.Raft), func(s raft.Server) bool {
		_, observes := observers[s.ID]
		return observes && s.ID != f.Peers.Self && queryStands(ctx, f.Peers, s, key)
	})
}

// HasStood reports whether this node has stood for election after a death.
func (f *Watcher) HasStood(after Death) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.lastStood == electionKey{after.Leader, after.Term}
}

// stagger is how long one observer waits for the one before it.
func (f *Watcher) stagger() time.Duration { return max(f.MinStagger, 8*f.FsyncP99()) }

// standAfterFailedCandidate stands for election after another observer did and lost, because this
// node's log had grown after both told its end. That try began a new term, and no other
// node would try before the timers do. The winner says so long before it is this node's
// turn.
func (f *Watcher) standAfterFailedCandidate(ctx context.Context, t watchedLeader) (stood bool) {
	position := slices.IndexFunc(peers.Voters(f.Raft), func(s raft.Server) bool { return s.ID == f.Peers.Self })
	turn := time.After(time.Duration(position+1) * f.stagger())
	for {
		if _, leader := f.Raft.LeaderWithID(); leader != "" || f.Raft.State() != raft.Follower || f.Raft.CurrentTerm() > t.term+1 {
			return false
		}
		select {
		case <-f.wake:
		case <-turn:
			if voted, err := f.LastVoteTerm(); err == nil && voted <= t.term && f.Raft.CurrentTerm() == t.term+1 {
				// Not later: by then another may lead.
				ctx, cancel := context.WithTimeout(ctx, f.stagger())
				defer cancel()
				return f.timeoutNow(ctx, electionKey{string(t.server.ID), t.term + 1})
			}
			return false
		case <-ctx.Done():
			return false
		}
	}
}

// Rank returns this node's place among the observers of a death.
func (f *Watcher) Rank(key Death) (int, bool) {
	voters := peers.Voters(f.Raft)
	f.mu.Lock()
	defer f.mu.Unlock()
	return rankByLog(f.Peers.Self, voters, f.reports[key])
}

// rankByLog orders the voters that report a death by the ends of their logs, ties by
// member order, and returns where self stands: 0 goes first. It is not ok
// without self or without a majority of all voters. While a report is missing nobody goes
// first: of five voters, two majorities would each have a candidate.
func rankByLog(self raft.ServerID, voters []raft.Server, reports map[raft.ServerID]peers.LogEnd) (int, bool) {
	seen := sortByLog(voters, reports)
	if len(seen) < len(voters)/2+1 {
		return 0, false
	}
	i := slices.Index(seen, self)
	if i >= 0 && len(seen) < len(voters)-1 {
		i++
	}
	return i, i >= 0
}

// sortByLog returns the voters whose log ends are known: the longest log first, ties by member order.
func sortByLog(voters []raft.Server, ends map[raft.ServerID]peers.LogEnd) (order []raft.ServerID) {
	for _, v := range voters {
		if _, ok := ends[v.ID]; ok {
			order = append(order, v.ID)
		}
	}
	slices.SortStableFunc(order, func(a, b raft.ServerID) int { return ends[b].Compare(ends[a]) })
	return order
}

// standForElection stands for election if nothing has changed since the watch began.
func (f *Watcher) standForElection(ctx context.Context, t watchedLeader) (stood bool) {
	current, ok := f.Target()
	return ok && current == t && f.timeoutNow(ctx, t.key())
}

// timeoutNow has Raft stand for election at once, by a TimeoutNow: once per (leader, term)
// and at most every minElectionInterval.
func (f *Watcher) timeoutNow(ctx context.Context, key electionKey) (stood bool) {
	f.mu.Lock()
	previous, previousAt := f.lastStood, f.lastStoodAt
	allowed := key != previous && (previousAt.IsZero() || time.Since(previousAt) >= minElectionInterval)
	if allowed {
		f.lastStood, f.lastStoodAt = key, time.Now()
	}
	f.mu.Unlock()
	if !allowed {
		return false
	}
	// The new term cancels ctx, perhaps before the answer has come: that counts too.
	err := f.Transport.InjectTimeoutNow(ctx)
	if err == nil || errors.Is(err, context.Canceled) {
		return true
	}
	f.Log.Debug("not standing for election", slog.Any("err", err))
	f.mu.Lock()
	defer f.mu.Unlock()
	f.lastStood, f.lastStoodAt = previous, previousAt // Raft was busy: the others must not wait for this node
	return false
}

// addReport remembers a report, and forgets those of terms that are over.
func (f *Watcher) addReport(key Death, from raft.ServerID, end peers.LogEnd) {
	f.mu.Lock()
	defer f.mu.Unlock()
	term := f.Raft.CurrentTerm()
	maps.DeleteFunc(f.reports, func(k Death, _ map[raft.ServerID]peers.LogEnd) bool { return k.Term < term })
	if f.reports[key] == nil {
		f.reports[key] = map[raft.ServerID]peers.LogEnd{}
	}
	f.reports[key][from] = end
	f.reportArrived.Notify()
}

// HandleReport takes another observer's report.
func (f *Watcher) HandleReport(from string, r DeathReport) {
	f.addReport(r.Death, raft.ServerID(from), peers.LogEnd{Term: r.LogTerm, Index: r.LogIndex})
}

// HasObserved reports whether this master has observed a death itself.
func (f *Watcher) HasObserved(d Death) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	_, own := f.reports[d][f.Peers.Self]
	return own
}
