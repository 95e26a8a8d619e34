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

// Config holds the dependencies and settings of a Watcher.
type Config struct {
	Raft      *raft.Raft
	Transport *transport.Raft
	Port      *transport.Port
	Peers     *peers.Roster
	Log       *slog.Logger
	FsyncP99  func() time.Duration
	// MinStagger is the minimum time that a follower gives the follower ranked before it to start
	// an election. Zero selects defaultMinStagger.
	MinStagger   time.Duration
	LastVoteTerm func() (term uint64, err error) // returns the term in which this node last voted
	Heartbeat    time.Duration                   // Raft's heartbeat timeout
}

// Watcher starts an election as soon as the leader's process is observed to have died, long before
// Raft's timers would. Every follower watches the leader over its own connection. A follower that
// observes the death immediately reports it to the other voters, together with the end of its log.
// Once a quorum of the voters has observed the same death, the voter with the longest log stands
// for election, because the others would reject any other candidate. Safety never depends on this,
// since the election is an ordinary one.
//
// A silent leader is replaced in a similar way (see silence.go).
type Watcher struct {
	Config
	period silencePeriod
	absent absentVoters

	wake notify.Wakeup // notified when the leader, the term or the members may have changed
	// electionsAfterLeaderExit counts the elections that this node has started because the leader's
	// process had exited.
	electionsAfterLeaderExit atomic.Uint64
	electionsYielded         atomic.Uint64 // elections that this node has left to another candidate
	watching                 atomic.Bool   // a connection to the leader's process is open

	// electionsAfterSilentLeader counts the elections that this node has started because the leader
	// had stopped responding.
	electionsAfterSilentLeader atomic.Uint64
	background                 sync.WaitGroup // goroutines that Run waits for

	mu             sync.Mutex
	reports        map[Death]map[raft.ServerID]peers.LogEnd
	reportArrived  notify.Wakeup
	lastElection   electionKey
	lastElectionAt time.Time
	suspicion      leaderSuspicion
}

// New returns a Watcher. Until Run is called, it only responds to other masters.
func New(cfg Config) *Watcher {
	cfg.MinStagger = cmp.Or(cfg.MinStagger, defaultMinStagger)
	return &Watcher{
		Config: cfg, period: silencePeriod{timeout: cfg.Heartbeat},
		wake: notify.NewWakeup(), reportArrived: notify.NewWakeup(), reports: map[Death]map[raft.ServerID]peers.LogEnd{},
	}
}

// Wake reports that the leader, the term or the members may have changed. It does not block.
func (f *Watcher) Wake() { f.wake.Notify() }

// Stats counts the elections that this master has started, and those that it has left to another
// candidate.
type Stats struct {
	AfterDeath, AfterSilence, Passed uint64
	Watching                         bool // this master is currently connected to the leader's process
}

// Stats returns the counts since the Watcher was created.
func (f *Watcher) Stats() Stats {
	return Stats{AfterDeath: f.electionsAfterLeaderExit.Load(), AfterSilence: f.electionsAfterSilentLeader.Load(), Passed: f.electionsYielded.Load(), Watching: f.watching.Load()}
}

// Death identifies the exit of a leader's process, by the leader's server id, the boot id of the
// process, and the leader's term.
type Death struct {
	Leader string
	Boot   string
	Term   uint64
}

// DeathReport is the message that a follower sends to the other voters when it observes a death. It
// includes the end of the follower's log.
type DeathReport struct {
	Death
	LogTerm, LogIndex uint64
}

// electionKey identifies the election that replaces a leader of a term.
type electionKey struct {
	leader string
	term   uint64
}

// watchedLeader is the leader that this node is watching, and its term.
type watchedLeader struct {
	server raft.Server
	term   uint64
}

func (t watchedLeader) key() electionKey { return electionKey{string(t.server.ID), t.term} }

const (
	defaultMinStagger = 60 * time.Millisecond
	// minElectionInterval is the minimum time between two elections that a Watcher starts.
	minElectionInterval = 5 * time.Second
	// drainTimeout bounds the wait for the messages that the leader had sent before it died.
	drainTimeout    = 50 * time.Millisecond
	watchRetryDelay = 100 * time.Millisecond
	// idlePollInterval is how long a node that watches no leader waits for a wakeup before it
	// checks again. Every change in the log causes a wakeup. But a node may also become a voter
	// through a snapshot, whose configuration Raft adopts after restoring the state, without any
	// notification.
	idlePollInterval = time.Second
)

// Run watches the current leader, and each of its successors, until ctx is done.
func (f *Watcher) Run(ctx context.Context) {
	defer f.background.Wait()
	for {
		if t, ok := f.Target(); ok {
			switch died, silent := f.watchLeader(ctx, t); {
			case died && f.retryLostElection(ctx, t):
				f.electionsAfterLeaderExit.Add(1)
			case !died && silent && f.retryLostElection(ctx, t):
				f.electionsAfterSilentLeader.Add(1)
			}
			// The calls above also receive from f.wake, and may have consumed the notification of a
			// new leader. Notify again, so that the loop looks for a leader immediately.
			f.wake.Notify()
		}
		select {
		case <-f.wake:
		case <-time.After(idlePollInterval):
		case <-ctx.Done():
			return
		}
	}
}

// Target returns the leader to watch. It returns false unless this node is a voting follower that
// knows the leader.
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

// watchLeader watches t until it is no longer the leader of the current term. It reports whether t
// died or was silent.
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
		f.checkIfLeaderWasOnlySlow(runCtx, t, watch.lastHeard)
	}
	return died, silent
}

// watchProcess watches the leader's process until ctx is done, and reports whether the process
// died.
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
				<-ctx.Done() // canceled when there is another leader, or the same leader in a new term
				return true
			}
		}
		f.Log.Debug("failed to watch leader", slog.String("leader", string(t.server.ID)), slog.Any("err", err))
		await.Sleep(ctx, watchRetryDelay)
	}
	return false
}

// reportDeath reports the leader's death to the other voters, and stands for election when this
// node's turn comes. ctx is canceled when the leader or the term changes.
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
				f.Log.Debug("failed to report leader's death", slog.String("peer", string(s.ID)), slog.Any("err", err))
			}
		})
	}
	f.addReport(key, f.Peers.Self, end)
	f.awaitTurn(ctx, t, key)
	// The reports may still be in flight, and the other voters need them even if this node has
	// already started an election. So wait for one more electionStagger before canceling them.
	defer time.AfterFunc(f.electionStagger(), cancel).Stop()
	wg.Wait()
}

// awaitTurn waits until a quorum has reported that the leader's process has exited, and then for
// one electionStagger for each follower that ranks before this node. It then starts an election,
// unless another voter already has.
func (f *Watcher) awaitTurn(ctx context.Context, t watchedLeader, key Death) {
	var quorumSince time.Time
	for ctx.Err() == nil {
		var turn <-chan time.Time
		if rank, ok := f.Rank(key); ok {
			if quorumSince.IsZero() {
				quorumSince = time.Now()
			}
			wait := time.Duration(rank) * f.electionStagger()
			remaining := wait - time.Since(quorumSince)
			if remaining <= 0 {
				if rank > 0 && f.hasRival(ctx, key) {
					f.electionsYielded.Add(1)
				} else if f.standForElection(ctx, t) {
					f.electionsAfterLeaderExit.Add(1)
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

// hasRival asks the other voters that have reported the leader's exit whether one of them has
// already started an election. Waiting for a vote request is not enough: a candidate persists its
// term before it requests votes, so a candidate with a stalled disk sends nothing. A second
// candidate would split the vote, and only Raft's timers would resolve that.
func (f *Watcher) hasRival(ctx context.Context, key Death) bool {
	ctx, cancel := context.WithTimeout(ctx, f.electionStagger())
	defer cancel()
	f.mu.Lock()
	observers := maps.Clone(f.reports[key])
	f.mu.Unlock()
	return slices.ContainsFunc(peers.Voters(f.Raft), func(s raft.Server) bool {
		_, observes := observers[s.ID]
		return observes && s.ID != f.Peers.Self && askIfCandidate(ctx, f.Peers, s, key)
	})
}

// HasStood reports whether this node has stood for election to replace the given leader and term.
func (f *Watcher) HasStood(after Death) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.lastElection == electionKey{after.Leader, after.Term}
}

// electionStagger returns the delay between two candidates: how long a follower gives the follower
// ranked before it to start an election. The delay is longer on a slow disk.
func (f *Watcher) electionStagger() time.Duration { return max(f.MinStagger, 8*f.FsyncP99()) }

// retryLostElection starts an election if another follower has just tried to replace the leader t,
// and has lost. That happens if this node's log grew after the followers had compared their logs,
// so that the wrong follower went first. The lost election has started a new term, in which no
// other node would become a candidate before Raft's timers expire.
//
// retryLostElection first waits for at least one electionStagger. If the other follower has won, it
// announces itself long before the wait ends, and retryLostElection does nothing.
func (f *Watcher) retryLostElection(ctx context.Context, t watchedLeader) (stood bool) {
	position := slices.IndexFunc(peers.Voters(f.Raft), func(s raft.Server) bool { return s.ID == f.Peers.Self })
	turn := time.After(time.Duration(position+1) * f.electionStagger())
	for {
		if _, leader := f.Raft.LeaderWithID(); leader != "" || f.Raft.State() != raft.Follower || f.Raft.CurrentTerm() > t.term+1 {
			return false
		}
		select {
		case <-f.wake:
		case <-turn:
			if voted, err := f.LastVoteTerm(); err == nil && voted <= t.term && f.Raft.CurrentTerm() == t.term+1 {
				// Start the election within one electionStagger or not at all, because another
				// master may be the leader by then.
				ctx, cancel := context.WithTimeout(ctx, f.electionStagger())
				defer cancel()
				return f.timeoutNow(ctx, electionKey{string(t.server.ID), t.term + 1})
			}
			return false
		case <-ctx.Done():
			return false
		}
	}
}

// Rank returns this node's position in the order in which the followers start an election after the
// given exit of the leader. Position 0 starts immediately. See rankByLog for the details.
func (f *Watcher) Rank(key Death) (int, bool) {
	voters := peers.Voters(f.Raft)
	f.mu.Lock()
	defer f.mu.Unlock()
	return rankByLog(f.Peers.Self, voters, f.reports[key])
}

// rankByLog returns the position of self among the voters that have reported the leader's exit,
// with the longest log first. The position determines how long self waits before it starts an
// election. rankByLog returns false unless self and a quorum of all voters have reported.
//
// While any follower's report is missing, all positions are one higher, so that no follower starts
// an election immediately. With five voters, two different quorums could otherwise each have a
// candidate.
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

// sortByLog returns the voters whose log ends are known, with the longest log first. Ties keep the
// order of voters.
func sortByLog(voters []raft.Server, ends map[raft.ServerID]peers.LogEnd) (order []raft.ServerID) {
	for _, v := range voters {
		if _, ok := ends[v.ID]; ok {
			order = append(order, v.ID)
		}
	}
	slices.SortStableFunc(order, func(a, b raft.ServerID) int { return ends[b].Compare(ends[a]) })
	return order
}

// standForElection stands for election if the leader and the term have not changed since the watch
// began.
func (f *Watcher) standForElection(ctx context.Context, t watchedLeader) (stood bool) {
	current, ok := f.Target()
	return ok && current == t && f.timeoutNow(ctx, t.key())
}

// timeoutNow makes Raft start an election immediately, by injecting a TimeoutNow request. It does
// so at most once for the leader and term in key, and at most once per minElectionInterval.
func (f *Watcher) timeoutNow(ctx context.Context, key electionKey) (stood bool) {
	f.mu.Lock()
	previous, previousAt := f.lastElection, f.lastElectionAt
	allowed := key != previous && (previousAt.IsZero() || time.Since(previousAt) >= minElectionInterval)
	if allowed {
		f.lastElection, f.lastElectionAt = key, time.Now()
	}
	f.mu.Unlock()
	if !allowed {
		return false
	}
	// Starting the election begins a new term, and a change of term cancels ctx. That can happen
	// before InjectTimeoutNow returns, so a cancellation counts as success.
	err := f.Transport.InjectTimeoutNow(ctx)
	if err == nil || errors.Is(err, context.Canceled) {
		return true
	}
	f.Log.Debug("failed to stand for election", slog.Any("err", err))
	f.mu.Lock()
	defer f.mu.Unlock()
	// Raft was too busy to accept the request, so forget this election. Otherwise the other
	// followers would be told that this node is a candidate, and would wait for it.
	f.lastElection, f.lastElectionAt = previous, previousAt
	return false
}

// addReport stores a death report, and deletes the reports of past terms.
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

// HandleReport stores the death report of another voter.
func (f *Watcher) HandleReport(from string, r DeathReport) {
	f.addReport(r.Death, raft.ServerID(from), peers.LogEnd{Term: r.LogTerm, Index: r.LogIndex})
}

// HasObserved reports whether this master has itself observed the given death.
func (f *Watcher) HasObserved(d Death) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	_, own := f.reports[d][f.Peers.Self]
	return own
}
