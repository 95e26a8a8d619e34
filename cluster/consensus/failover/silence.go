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

// silenceAnswer is a voter's view at the moment of the question.
type silenceAnswer struct {
	Silent bool
	Stands bool // it already stands for election in place of that leader
	InTerm bool // it is in the term that was asked about, and Log is set
	Log    peers.LogEnd
	Absent []raft.ServerID `json:",omitempty"` // the voters that do not answer it; older versions do not say
}

// silenceWatch is one follower's watch over one leader in one term. One goroutine runs it.
type silenceWatch struct {
	*Watcher
	leader watchedLeader
	probes *sync.WaitGroup // and questions to other voters

	heard     time.Time      // the last sign of the leader
	listening time.Time      // since when this process has run without a pause
	doubted   time.Time      // when the first probe of this silence was due; zero: none was
	probed    time.Time      // when the outstanding probe was sent; zero: there is none
	answers   chan time.Time // when the probe was answered; the zero time if it failed
	agreed    time.Time      // since when a majority has found the leader silent; zero: it has not
	yielding  bool           // since then, a voter that ranks higher has not found it silent

	// witnessed: during this silence, another follower was still in the term. Otherwise this one may be
	// back from a partition, and have read old heartbeats of a leader that was replaced long ago.
	witnessed atomic.Bool
}

// watchSilence runs until ctx ends, which it does when leader or term change. It returns the
// finished watch, and whether this follower found it silent at the end.
func (f *Watcher) watchSilence(ctx context.Context, t watchedLeader) (w *silenceWatch, silent bool) {
	now := time.Now()
	w = &silenceWatch{Watcher: f, leader: t, probes: new(sync.WaitGroup), heard: now, listening: now, answers: make(chan time.Time, 1)}
	defer f.absences.clear()
	defer w.probes.Wait()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		wait := w.check(ctx)
		due := time.Now().Add(wait)
		timer.Reset(wait)
		select {
		case <-timer.C:
		case at := <-w.answers:
			w.probeEnded(at)
		case <-ctx.Done():
			return w, f.suspects(t.key())
		}
		if now := time.Now(); now.Sub(due) > f.period.beat() {
			w.listening = now // this process was paused, and may have unread heartbeats
		}
	}
}

// check does what is due, and returns the time until the next check.
func (w *silenceWatch) check(ctx context.Context) time.Duration {
	if at := w.Port.LastHeard(string(w.leader.server.ID)); at.After(w.heard) {
		w.heard, w.doubted = at, time.Time{}
	}
	beat := w.period.beat()
	quiet, probeAfter := min(time.Since(w.heard), time.Since(w.listening)), beat*3/2
	if quiet < probeAfter {
		w.doubted = time.Time{}
		w.trust()
		return probeAfter - quiet
	}
	if w.doubted.IsZero() {
		w.doubted = time.Now() // if this check is late, the probe still gets its full time
		w.witnessed.Store(false)
		w.ask(ctx, peers.Voters(w.Raft))
	}
	if w.probed.IsZero() {
		w.probe(ctx)
	}
	if left := w.period.length(w.FsyncP99()) - probeAfter - time.Since(w.doubted); left > 0 {
		w.trust()
		return min(left, beat/2)
	}
	w.suspect(suspicion{w.leader.key(), time.Now()})
	w.round(ctx)
	return beat / 10
}

// trust withdraws the suspicion, if there is one.
func (w *silenceWatch) trust() {
	w.agreed = time.Time{}
	w.suspect(suspicion{})
}

// probe asks the leader whether it still leads. The question does not pass through Raft's main
// loop on either side, so a slow disk does not delay it.
func (w *silenceWatch) probe(ctx context.Context) {
	w.probed = time.Now()
	w.probes.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, w.period.timeout)
		defer cancel()
		if w.Peers.ConfirmsLeadership(ctx, w.leader.server, w.leader.term) {
			w.answers <- time.Now()
			return
		}
		await.Sleep(ctx, w.period.beat()/2) // a refused dial fails immediately
		w.answers <- time.Time{}
	})
}

// probeEnded takes the outcome of the outstanding probe.
func (w *silenceWatch) probeEnded(answered time.Time) {
	if !answered.IsZero() {
		if answered.Sub(w.probed) > w.period.beat()/2 && w.listening.Before(w.probed) {
			w.period.paused(answered.Sub(w.probed) + w.period.beat()*3/2)
		}
		w.heard, w.doubted = answered, time.Time{}
	}
	w.probed = time.Time{}
}

// round asks the other voters, and stands for election if it is this follower's turn.
func (w *silenceWatch) round(ctx context.Context) {
	began, beat := time.Now(), w.period.beat()
	voters := peers.Voters(w.Raft)
	poll := w.poll(ctx, voters)
	rank, yielding := poll.rank(w.Peers.Self, voters)
	paused := time.Since(began) > 2*beat
	if paused {
		w.listening = time.Now()
	}
	spoke := len(w.answers) > 0 || w.Port.LastHeard(string(w.leader.server.ID)).After(w.heard)
	if poll.silent() <= len(voters)/2 || poll.rival() || paused || spoke {
		w.agreed = time.Time{}
		return
	}
	if w.agreed.IsZero() || w.yielding && !yielding {
		w.agreed = time.Now()
	}
	turn := time.Duration(rank) * w.stagger()
	if w.yielding = yielding; yielding {
		turn += beat // followers last heard the leader at most this far apart
	}
	if time.Since(w.agreed) < turn {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, beat) // later the answers would be out of date
	defer cancel()
	if w.standForElection(ctx, w.leader) {
		w.actedOnSilence.Add(1)
		w.Log.Warn("leader is silent, standing for election",
			slog.String("leader", peers.NameOf(w.leader.server.ID)), slog.Duration("dur", time.Since(w.heard).Round(time.Millisecond)))
	}
}

// suspicion records that this follower found a leader silent, and when it last did.
type suspicion struct {
	leader electionKey
	at     time.Time
}

func (f *Watcher) suspect(s suspicion) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.suspicion = s
}

// suspects reports whether this follower finds a leader silent now. A suspicion expires unless
// the watch renews it, so a process that resumes after a pause reports nothing.
func (f *Watcher) suspects(leader electionKey) bool {
	f.mu.Lock()
	s := f.suspicion
	f.mu.Unlock()
	return s.leader == leader && time.Since(s.at) < 2*f.period.beat() && !f.Port.LastHeard(leader.leader).After(s.at)
}

// answerSilence answers another voter's question. A voter whose Raft timer has already expired
// follows no leader and watches none, but it agrees.
func (f *Watcher) answerSilence(q silenceQuery) silenceAnswer {
	a := silenceAnswer{Stands: f.HasStood(Death{Leader: q.Leader, Term: q.Term})}
	if f.Raft.CurrentTerm() != q.Term {
		return a
	}
	timedOut := f.Raft.State() == raft.Candidate && time.Since(f.Port.LastHeard(q.Leader)) >= f.period.length(f.FsyncP99())
	a.InTerm, a.Log, a.Absent = true, peers.EndOfLog(f.Raft), f.absences.list()
	a.Silent = timedOut || f.suspects(electionKey{q.Leader, q.Term})
	return a
}

// checkDeposed finds out, in the background, whether a leader that was deposed for its silence
// was only slow: it was if it answers before Raft's own timers would have replaced it.
func (f *Watcher) checkDeposed(ctx context.Context, t watchedLeader, heard time.Time) {
	f.background.Go(func() {
		ctx, cancel := context.WithDeadline(ctx, heard.Add(2*f.period.timeout))
		defer cancel()
		if f.Port.Call(ctx, peers.Endpoint(t.server), peers.MethodTerm, peers.TermQuery{Term: t.term}, nil) != nil {
			return
		}
		// Only now: Raft forgets its leader, which ends the watch, before it has stored the new term.
		if f.Raft.CurrentTerm() > t.term || f.HasStood(Death{Leader: string(t.server.ID), Term: t.term}) {
			f.period.mistaken()
			f.Log.Warn("the replaced leader was only slow: waiting longer for a silent leader",
				slog.String("leader", peers.NameOf(t.server.ID)), slog.Duration("dur", f.period.length(f.FsyncP99())))
		}
	})
}
