package failover

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/consensus/peers"
)

// A machine that loses its power, its cable or its hypervisor closes no connection, so its
// followers see no death. Raft's own timers need about twice their timeout for it: each follower
// checks only once in one to two timeouts, and the slower follower rejects the faster one's pre-vote.
// Followers therefore also agree on silence:
//
//	last bytes from the leader
//	  ├─ 1.5 heartbeats: probe the leader over the peer connection, and find out which voters answer
//	  ├─ the silence period (3 heartbeats): ask the other voters, again and again
//	  └─ a majority answers "silent" in one round: the longest log stands for election
//
// The probe is needed because a leader sends the next heartbeat only after the answer to the last
// one: a follower whose own disk stalls hears nothing from a healthy leader. The round does the work
// of the pre-vote that TimeoutNow skips. An answer counts only in the round that asked for it, and a
// round lasts one heartbeat at most, so neither one bad link nor a delayed message deposes a leader.
//
// Of five masters, a majority can agree before the last follower has noticed. So all that answer are
// ranked, and everybody has the same order. Whoever is behind such a follower gives it time to notice.
// A voter that went silent together with the leader delays nobody: see silencepoll.go.

// silenceQuery asks a voter whether the leader of a term is silent for it, too.
type silenceQuery struct {
	Leader string
	Term   uint64
}

// silenceView is a voter's view at the moment of the question.
type silenceView struct {
	Silent bool
	Stands bool // it already stands for election in place of that leader
	InTerm bool // it is in the term that was asked about, and Log is set
	Log    peers.LogEnd
	Absent []raft.ServerID `json:",omitempty"` // the voters that do not answer it; older versions do not say
}

// silenceWatch is one follower's watch over one leader in one term. One goroutine runs it.
type silenceWatch struct {
	*Watcher
	leader   watchedLeader
	requests *sync.WaitGroup // and questions to other voters

	lastHeard    time.Time      // the last sign of the leader
	awakeSince   time.Time      // since when this process has run without a pause
	probingSince time.Time      // when the first probe of this silence was due; zero: none was
	probeSentAt  time.Time      // when the outstanding probe was sent; zero: there is none
	probeResults chan time.Time // when the probe was answered; the zero time if it failed
	quorumSince  time.Time      // since when a majority has found the leader silent; zero: it has not
	yielding     bool           // since then, a voter that ranks higher has not found it silent

	// sawPeerInTerm: during this silence, another follower was still in the term. Otherwise this one may be
	// back from a partition, and have read old heartbeats of a leader that was replaced long ago.
	sawPeerInTerm atomic.Bool
}

// watchSilence runs until ctx ends, which it does when leader or term change. It returns the
// finished watch, and whether this follower found it silent at the end.
func (f *Watcher) watchSilence(ctx context.Context, t watchedLeader) (w *silenceWatch, silent bool) {
	now := time.Now()
	w = &silenceWatch{Watcher: f, leader: t, requests: new(sync.WaitGroup), lastHeard: now, awakeSince: now, probeResults: make(chan time.Time, 1)}
	defer f.absent.clear()
	defer w.requests.Wait()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		wait := w.check(ctx)
		due := time.Now().Add(wait)
		timer.Reset(wait)
		select {
		case <-timer.C:
		case at := <-w.probeResults:
			w.handleProbeResult(at)
		case <-ctx.Done():
			return w, f.isSuspected(t.key())
		}
		if now := time.Now(); now.Sub(due) > f.period.heartbeatInterval() {
			w.awakeSince = now // this process was paused, and may have unread heartbeats
		}
	}
}

// check does what is due, and returns the time until the next check.
func (w *silenceWatch) check(ctx context.Context) time.Duration {
	if at := w.Port.LastHeard(string(w.leader.server.ID)); at.After(w.lastHeard) {
		w.lastHeard, w.probingSince = at, time.Time{}
	}
	beat := w.period.heartbeatInterval()
	quiet, probeAfter := min(time.Since(w.lastHeard), time.Since(w.awakeSince)), beat*3/2
	if quiet < probeAfter {
		w.probingSince = time.Time{}
		w.clearSuspicion()
		return probeAfter - quiet
	}
	if w.probingSince.IsZero() {
		w.probingSince = time.Now() // if this check is late, the probe still gets its full time
		w.sawPeerInTerm.Store(false)
		w.queryVoters(ctx, peers.Voters(w.Raft))
	}
	if w.probeSentAt.IsZero() {
		w.probe(ctx)
	}
	if remaining := w.period.length(w.FsyncP99()) - probeAfter - time.Since(w.probingSince); remaining > 0 {
		w.clearSuspicion()
		return min(remaining, beat/2)
	}
	w.setSuspicion(suspicion{w.leader.key(), time.Now()})
	w.runRound(ctx)
	return beat / 10
}

// clearSuspicion withdraws the suspicion, if there is one.
func (w *silenceWatch) clearSuspicion() {
	w.quorumSince = time.Time{}
	w.setSuspicion(suspicion{})
}

// probe asks the leader whether it still leads. The question does not pass through Raft's main
// loop on either side, so a slow disk does not delay it.
func (w *silenceWatch) probe(ctx context.Context) {
	w.probeSentAt = time.Now()
	w.requests.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, w.period.timeout)
		defer cancel()
		if w.Peers.ConfirmsLeadership(ctx, w.leader.server, w.leader.term) {
			w.probeResults <- time.Now()
			return
		}
		await.Sleep(ctx, w.period.heartbeatInterval()/2) // a refused dial fails immediately
		w.probeResults <- time.Time{}
	})
}

// handleProbeResult takes the outcome of the outstanding probe.
func (w *silenceWatch) handleProbeResult(answered time.Time) {
	if !answered.IsZero() {
		if answered.Sub(w.probeSentAt) > w.period.heartbeatInterval()/2 && w.awakeSince.Before(w.probeSentAt) {
			w.period.recordPause(answered.Sub(w.probeSentAt) + w.period.heartbeatInterval()*3/2)
		}
		w.lastHeard, w.probingSince = answered, time.Time{}
	}
	w.probeSentAt = time.Time{}
}

// runRound asks the other voters, and stands for election if it is this follower's turn.
func (w *silenceWatch) runRound(ctx context.Context) {
	start, beat := time.Now(), w.period.heartbeatInterval()
	voters := peers.Voters(w.Raft)
	poll := w.poll(ctx, voters)
	rank, yielding := poll.rank(w.Peers.Self, voters)
	paused := time.Since(start) > 2*beat
	if paused {
		w.awakeSince = time.Now()
	}
	leaderResponded := len(w.probeResults) > 0 || w.Port.LastHeard(string(w.leader.server.ID)).After(w.lastHeard)
	if poll.countSilent() <= len(voters)/2 || poll.hasRival() || paused || leaderResponded {
		w.quorumSince = time.Time{}
		return
	}
	if w.quorumSince.IsZero() || w.yielding && !yielding {
		w.quorumSince = time.Now()
	}
	delay := time.Duration(rank) * w.stagger()
	if w.yielding = yielding; yielding {
		delay += beat // followers last heard the leader at most this far apart
	}
	if time.Since(w.quorumSince) < delay {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, beat) // later the answers would be out of date
	defer cancel()
	if w.standForElection(ctx, w.leader) {
		w.stoodAfterSilence.Add(1)
		w.Log.Warn("leader is silent, standing for election",
			slog.String("leader", peers.NameOf(w.leader.server.ID)), slog.Duration("dur", time.Since(w.lastHeard).Round(time.Millisecond)))
	}
}

// suspicion records that this follower found a leader silent, and when it last did.
type suspicion struct {
	leader electionKey
	at     time.Time
}

func (f *Watcher) setSuspicion(s suspicion) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.suspicion = s
}

// isSuspected reports whether this follower finds a leader silent now. A suspicion expires unless
// the watch renews it, so a process that resumes after a pause reports nothing.
func (f *Watcher) isSuspected(leader electionKey) bool {
	f.mu.Lock()
	s := f.suspicion
	f.mu.Unlock()
	return s.leader == leader && time.Since(s.at) < 2*f.period.heartbeatInterval() && !f.Port.LastHeard(leader.leader).After(s.at)
}

// answerSilence answers another voter's question. A voter whose Raft timer has already expired
// follows no leader and watches none, but it agrees.
func (f *Watcher) answerSilence(q silenceQuery) silenceView {
	a := silenceView{Stands: f.HasStood(Death{Leader: q.Leader, Term: q.Term})}
	if f.Raft.CurrentTerm() != q.Term {
		return a
	}
	timedOut := f.Raft.State() == raft.Candidate && time.Since(f.Port.LastHeard(q.Leader)) >= f.period.length(f.FsyncP99())
	a.InTerm, a.Log, a.Absent = true, peers.EndOfLog(f.Raft), f.absent.list()
	a.Silent = timedOut || f.isSuspected(electionKey{q.Leader, q.Term})
	return a
}

// checkFalseSuspicion finds out, in the background, whether a leader that was deposed for its silence
// was only slow: it was if it answers before Raft's own timers would have replaced it.
func (f *Watcher) checkFalseSuspicion(ctx context.Context, t watchedLeader, lastHeard time.Time) {
	f.background.Go(func() {
		ctx, cancel := context.WithDeadline(ctx, lastHeard.Add(2*f.period.timeout))
		defer cancel()
		if f.Port.Call(ctx, peers.Endpoint(t.server), peers.MethodTerm, peers.TermQuery{Term: t.term}, nil) != nil {
			return
		}
		// Only now: Raft forgets its leader, which ends the watch, before it has stored the new term.
		if f.Raft.CurrentTerm() > t.term || f.HasStood(Death{Leader: string(t.server.ID), Term: t.term}) {
			f.period.recordFalseSuspicion()
			f.Log.Warn("the replaced leader was only slow: waiting longer for a silent leader",
				slog.String("leader", peers.NameOf(t.server.ID)), slog.Duration("dur", f.period.length(f.FsyncP99())))
		}
	})
}
