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

// A machine that loses its power, its network or its hypervisor closes no connections, so the
// followers observe no death. Raft's own timers need about twice their timeout to recover: each
// follower checks only once every one to two timeouts, and the slower follower rejects the pre-vote
// of the faster one. Followers therefore also agree that a leader is silent:
//
//	last bytes from the leader
//	  ├─ after 1.5 heartbeats: probe the leader over the peer connection, and see which voters respond
//	  ├─ after the silence period (3 heartbeats): poll the other voters repeatedly
//	  └─ a quorum responds "silent" in one round: the follower with the longest log stands for election
//
// The probe is needed because a leader sends a heartbeat only after the response to the previous
// one, so a follower whose own disk stalls receives nothing from a healthy leader. The polling
// round replaces the pre-vote, which TimeoutNow skips. A response counts only in the round that
// requested it, and a round lasts at most one heartbeat. Therefore neither a single bad link nor a
// delayed message deposes a leader.
//
// With five masters, a quorum can agree before the last follower has noticed the silence. All
// voters that respond are therefore ranked, so that every follower computes the same order. A
// follower that ranks behind a voter that has not noticed yet waits longer, to give that voter
// time. A voter that went silent together with the leader causes no delay (see silencepoll.go).

// silenceQuery asks a voter whether it also considers the leader of a term silent.
type silenceQuery struct {
	Leader string
	Term   uint64
}

// silenceView is the response to a silenceQuery: the view that a voter has of the leader at that
// moment.
type silenceView struct {
	Silent bool
	Stands bool // the voter has already stood for election to replace that leader
	InTerm bool // the voter is in the queried term, and Log is set
	Log    peers.LogEnd
	Absent []raft.ServerID `json:",omitempty"` // the voters that do not respond to this voter. Older versions omit the field.
}

// silenceWatch monitors one leader in one term for silence, on one follower. A single goroutine
// runs it.
type silenceWatch struct {
	*Watcher
	leader   watchedLeader
	requests *sync.WaitGroup // tracks probes of the leader, and queries to other voters

	lastHeard               time.Time      // the last time that the leader showed a sign of life
	unpausedSince           time.Time      // since when this process has run without being paused
	probingSince            time.Time      // when the first probe of the current silence was due, or zero
	probeSentAt             time.Time      // when the outstanding probe was sent, or zero if there is none
	probeResults            chan time.Time // receives the time of a probe's response, or zero if the probe failed
	quorumAgreedAt          time.Time      // since when a quorum has considered the leader silent, or zero
	awaitingBetterCandidate bool           // a higher-ranked voter does not consider the leader silent yet

	// sawPeerInTerm is set if another follower was still in the leader's term during the current
	// silence. If none was, this follower may be back from a partition, and may have read old
	// heartbeats of a leader that was replaced long ago.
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
		w.probingSince = time.Now() // if this check is late, the probe still gets its full time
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

// handleProbeResult processes the result of the outstanding probe. answered is zero if the probe
// failed. A late response counts as a pause of the leader, unless this process was itself paused.
func (w *silenceWatch) handleProbeResult(answered time.Time) {
	if !answered.IsZero() {
		if answered.Sub(w.probeSentAt) > w.period.heartbeatInterval()/2 && w.unpausedSince.Before(w.probeSentAt) {
			w.period.recordPause(answered.Sub(w.probeSentAt) + w.period.heartbeatInterval()*3/2)
		}
		w.lastHeard, w.probingSince = answered, time.Time{}
	}
	w.probeSentAt = time.Time{}
}

// runRound polls the other voters once. It stands for election if a quorum considers the leader
// silent and this follower's turn has come.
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
	ctx, cancel := context.WithTimeout(ctx, beat) // after that, the responses would be stale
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

// isSuspected reports whether this follower currently considers a leader silent. A suspicion
// expires unless the watch renews it, so a process that resumes after a pause reports no silence.
func (f *Watcher) isSuspected(leader electionKey) bool {
	f.mu.Lock()
	s := f.suspicion
	f.mu.Unlock()
	return s.leader == leader && time.Since(s.at) < 2*f.period.heartbeatInterval() && !f.Port.LastHeard(leader.leader).After(s.at)
}

// handleSilenceQuery handles another voter's silenceQuery. A voter whose Raft timer has already expired
// is a candidate and watches no leader, but it still agrees if it has not heard from the leader for
// the silence period.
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

// checkIfLeaderWasOnlySlow checks in the background whether a leader that was deposed for its silence
// was only slow. That is the case if it responds before Raft's own timers would have replaced it,
// and the silence period is then lengthened.
func (f *Watcher) checkIfLeaderWasOnlySlow(ctx context.Context, t watchedLeader, lastHeard time.Time) {
	f.background.Go(func() {
		ctx, cancel := context.WithDeadline(ctx, lastHeard.Add(2*f.period.timeout))
		defer cancel()
		if f.Port.Call(ctx, peers.Endpoint(t.server), peers.MethodTerm, peers.TermQuery{Term: t.term}, nil) != nil {
			return
		}
		// Check the term only after the call. Raft clears its leader, which ends the watch, before
		// it has stored the new term.
		if f.Raft.CurrentTerm() > t.term || f.HasStood(Death{Leader: string(t.server.ID), Term: t.term}) {
			f.period.recordFalseSuspicion()
			f.Log.Warn("replaced leader was only slow, lengthening the silence period",
				slog.String("leader", peers.NameOf(t.server.ID)), slog.Duration("dur", f.period.currentTimeout(f.FsyncP99())))
		}
	})
}
