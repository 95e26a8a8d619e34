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

// This file detects a silent leader: one that sends nothing, although none of its connections has
// closed. That happens when its machine loses power, its network or its hypervisor, so the
// followers cannot observe that its process has exited.
//
// Raft's own timers need about twice their timeout to replace such a leader. Each follower checks
// only once every one to two timeouts, and the slower follower rejects the pre-vote of the faster
// one. To be faster, the followers agree among themselves that the leader is silent. The times
// below count from the last bytes that a follower has received from the leader:
//   - After 1.5 heartbeat intervals, the follower probes the leader with a call outside Raft, and
//     finds out which voters respond.
//   - After the silence period (normally 3 heartbeat intervals), the follower repeatedly polls the
//     other voters.
//   - If a quorum responds "silent" in one polling round, the follower with the longest log starts
//     an election.
//
// The probe is needed because a leader sends a heartbeat only after the response to the previous
// one. A follower whose own disk stalls therefore receives nothing from a healthy leader.
//
// The election is started with TimeoutNow, which skips the pre-vote, so the polling round takes the
// place of the pre-vote. A response counts only in the round that requested it, and a round lasts
// at most one heartbeat interval. Therefore neither a single bad link nor a delayed message deposes
// a leader.
//
// With five masters, a quorum can agree before the last follower has noticed that the leader is
// silent. The ranking of candidates therefore includes all voters that respond, so that every
// follower computes the same order. If a higher-ranked voter has not noticed yet, a follower waits
// longer, to give that voter time. A voter that went silent together with the leader causes no
// delay (see silencepoll.go).

// silenceQuery asks a voter whether it also considers the leader of a term silent.
type silenceQuery struct {
	Leader string
	Term   uint64
}

// silenceView is the response to a silenceQuery: the view that a voter has of the leader at that
// moment.
type silenceView struct {
	Silent bool
	// Stands is set if the responding voter has already started an election to replace the leader
	// in the query.
	Stands bool
	// InTerm is set if the responding voter is in the term of the query. Only then is the field Log
	// valid.
	InTerm bool
	Log    peers.LogEnd
	// Absent lists the voters that did not respond to the responding voter's own queries. Older
	// versions omit the field.
	Absent []raft.ServerID `json:",omitempty"`
}

// silenceWatch monitors one leader in one term for silence, on one follower. A single goroutine
// runs it.
type silenceWatch struct {
	*Watcher
	leader   watchedLeader
	requests *sync.WaitGroup // tracks probes of the leader, and queries to other voters

	lastHeard     time.Time // the last time that the leader showed a sign of life
	unpausedSince time.Time // since when this process has run without being paused
	// probingSince is when this follower began to probe the leader, after it last heard from it. It
	// is zero while the follower is not probing.
	probingSince            time.Time
	probeSentAt             time.Time      // when the outstanding probe was sent, or zero if there is none
	probeResults            chan time.Time // receives the time of a probe's response, or zero if the probe failed
	quorumAgreedAt          time.Time      // since when a quorum has considered the leader silent, or zero
	awaitingBetterCandidate bool           // a higher-ranked voter does not consider the leader silent yet

	// sawPeerInTerm is set if another follower has confirmed that it is still in the leader's term,
	// since this follower began to probe the leader. Without that confirmation, the leader may have
	// been replaced long ago: this follower may be back from a partition, and may have read only
	// old heartbeats.
	sawPeerInTerm atomic.Bool
}

// watchSilence monitors a leader for silence until ctx is done, which happens when the leader or
// the term changes. It returns the finished watch, and whether this follower considered the leader
// silent at the end.
func (f *Watcher) watchSilence(ctx context.Context, t watchedLeader) (w *silenceWatch, silent bool) {
	now := time.Now()
	w = &silenceWatch{Watcher: f, leader: t, requests: new(sync.WaitGroup), lastHeard: now, unpausedSince: now, probeResults: make(chan time.Time, 1)}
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
			w.unpausedSince = now // this process was paused, and may have unread heartbeats
		}
	}
}

// check probes the leader or polls the voters if that is due. It returns the delay until the next
// check.
func (w *silenceWatch) check(ctx context.Context) time.Duration {
	if at := w.Port.LastHeard(string(w.leader.server.ID)); at.After(w.lastHeard) {
		w.lastHeard, w.probingSince = at, time.Time{}
	}
	beat := w.period.heartbeatInterval()
	quiet := min(time.Since(w.lastHeard), time.Since(w.unpausedSince))
	probeAfter := beat * 3 / 2
	if quiet < probeAfter {
		w.probingSince = time.Time{}
		w.clearSuspicion()
		return probeAfter - quiet
	}
	if w.probingSince.IsZero() {
		// Count from now, and not from when the probe was due, so that the probe gets its full time
		// even if this check runs late.
		w.probingSince = time.Now()
		w.sawPeerInTerm.Store(false)
		w.queryVoters(ctx, peers.Voters(w.Raft))
	}
	if w.probeSentAt.IsZero() {
		w.probe(ctx)
	}
	if remaining := w.period.currentTimeout(w.FsyncP99()) - probeAfter - time.Since(w.probingSince); remaining > 0 {
		w.clearSuspicion()
		return min(remaining, beat/2)
	}
	w.setSuspicion(leaderSuspicion{w.leader.key(), time.Now()})
	w.runRound(ctx)
	return beat / 10
}

// clearSuspicion withdraws the suspicion that the leader is silent, if there is one.
func (w *silenceWatch) clearSuspicion() {
	w.quorumAgreedAt = time.Time{}
	w.setSuspicion(leaderSuspicion{})
}

// probe asks the leader in the background whether it is still the leader. The call bypasses Raft's
// main loop on both sides, so a slow disk does not delay it.
func (w *silenceWatch) probe(ctx context.Context) {
	w.probeSentAt = time.Now()
	w.requests.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, w.period.timeout)
		defer cancel()
		if w.Peers.ConfirmsLeadership(ctx, w.leader.server, w.leader.term) {
			w.probeResults <- time.Now()
			return
		}
		await.Sleep(ctx, w.period.heartbeatInterval()/2) // a refused dial fails immediately, so limit the rate of probes
		w.probeResults <- time.Time{}
	})
}

// handleProbeResult processes the result of the outstanding probe of the leader. answered is the
// time of the response, or zero if the probe failed. If the response was late, the delay is
// recorded as a pause of the leader's process, unless this follower's own process was paused in the
// meantime.
func (w *silenceWatch) handleProbeResult(answered time.Time) {
	if !answered.IsZero() {
		if answered.Sub(w.probeSentAt) > w.period.heartbeatInterval()/2 && w.unpausedSince.Before(w.probeSentAt) {
			w.period.recordPause(answered.Sub(w.probeSentAt) + w.period.heartbeatInterval()*3/2)
		}
		w.lastHeard, w.probingSince = answered, time.Time{}
	}
	w.probeSentAt = time.Time{}
}

// runRound polls the other voters once. If a quorum considers the leader silent, this follower
// starts an election, but only after a delay that gives the higher-ranked followers time to do so
// first.
func (w *silenceWatch) runRound(ctx context.Context) {
	start, beat := time.Now(), w.period.heartbeatInterval()
	voters := peers.Voters(w.Raft)
	poll := w.poll(ctx, voters)
	rank, yielding := poll.rank(w.Peers.Self, voters)
	paused := time.Since(start) > 2*beat
	if paused {
		w.unpausedSince = time.Now()
	}
	leaderResponded := len(w.probeResults) > 0 || w.Port.LastHeard(string(w.leader.server.ID)).After(w.lastHeard)
	if poll.countSilent() <= len(voters)/2 || poll.hasRival() || paused || leaderResponded {
		w.quorumAgreedAt = time.Time{}
		return
	}
	if w.quorumAgreedAt.IsZero() || (w.awaitingBetterCandidate && !yielding) {
		w.quorumAgreedAt = time.Now()
	}
	delay := time.Duration(rank) * w.electionStagger()
	w.awaitingBetterCandidate = yielding
	if yielding {
		delay += beat // the followers' last contacts with the leader are at most one heartbeat apart
	}
	if time.Since(w.quorumAgreedAt) < delay {
		return
	}
	// Start the election within one heartbeat interval or not at all, because the voters' responses
	// are stale after that time.
	ctx, cancel := context.WithTimeout(ctx, beat)
	defer cancel()
	if w.standForElection(ctx, w.leader) {
		w.electionsAfterSilentLeader.Add(1)
		w.Log.Warn("leader is silent, standing for election",
			slog.String("leader", peers.NameOf(w.leader.server.ID)), slog.Duration("dur", time.Since(w.lastHeard).Round(time.Millisecond)))
	}
}

// leaderSuspicion records that this follower considers a leader silent, and when it last confirmed that.
type leaderSuspicion struct {
	leader electionKey
	at     time.Time
}

func (f *Watcher) setSuspicion(s leaderSuspicion) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.suspicion = s
}

// isSuspected reports whether this follower currently considers a leader silent. The suspicion
// expires after two heartbeat intervals unless silenceWatch confirms it again. A process that
// resumes after a pause therefore does not report an outdated suspicion.
func (f *Watcher) isSuspected(leader electionKey) bool {
	f.mu.Lock()
	s := f.suspicion
	f.mu.Unlock()
	return s.leader == leader && time.Since(s.at) < 2*f.period.heartbeatInterval() && !f.Port.LastHeard(leader.leader).After(s.at)
}

// handleSilenceQuery tells another voter whether this node also considers the leader silent. If
// this node's own Raft timer has already expired, it is a candidate and no longer monitors the
// leader. It then responds "silent" if it has not heard from the leader for the timeout that
// silencePeriod defines.
func (f *Watcher) handleSilenceQuery(q silenceQuery) silenceView {
	a := silenceView{Stands: f.HasStood(Death{Leader: q.Leader, Term: q.Term})}
	if f.Raft.CurrentTerm() != q.Term {
		return a
	}
	timedOut := f.Raft.State() == raft.Candidate && time.Since(f.Port.LastHeard(q.Leader)) >= f.period.currentTimeout(f.FsyncP99())
	a.InTerm = true
	a.Log = peers.EndOfLog(f.Raft)
	a.Absent = f.absent.list()
	a.Silent = timedOut || f.isSuspected(electionKey{q.Leader, q.Term})
	return a
}

// checkIfLeaderWasOnlySlow finds out in the background whether a leader that was deposed for being
// silent is in fact alive. The leader counts as merely slow if it responds before Raft's own timers
// would have replaced it. In that case, this follower lengthens the time for which a leader may be
// silent before it is suspected.
func (f *Watcher) checkIfLeaderWasOnlySlow(ctx context.Context, t watchedLeader, lastHeard time.Time) {
	f.background.Go(func() {
		ctx, cancel := context.WithDeadline(ctx, lastHeard.Add(2*f.period.timeout))
		defer cancel()
		if f.Port.Call(ctx, peers.Endpoint(t.server), peers.MethodTerm, peers.TermQuery{Term: t.term}, nil) != nil {
			return
		}
		// Read the term only now, after the old leader has responded. This check begins as soon as
		// Raft forgets its leader, and at that moment Raft has not stored the new term yet.
		if f.Raft.CurrentTerm() > t.term || f.HasStood(Death{Leader: string(t.server.ID), Term: t.term}) {
			f.period.recordFalseSuspicion()
			f.Log.Warn("replaced leader was only slow, lengthening the silence period",
				slog.String("leader", peers.NameOf(t.server.ID)), slog.Duration("dur", f.period.currentTimeout(f.FsyncP99())))
		}
	})
}
