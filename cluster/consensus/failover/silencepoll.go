package failover

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/consensus/transport"
)

// A zone that loses its power takes other voters with the leader. If each round waited a heartbeat for
// them, it would last longer than a turn, and two followers would stand after the same round. So a voter
// that has left a question unanswered is absent: it is still asked, but not waited for. The first
// question goes out with the first probe, so the absent voters are known when the silence period ends.

// absentVoters are the voters that did not answer this follower's last question about the present leader.
type absentVoters struct {
	mu            sync.Mutex
	queryInFlight map[raft.ServerID]bool // by absent voter: whether another question is on its way
}

// beginQuery reports whether a voter is absent, and whether to ask it. An absent one gets one question at a time.
func (a *absentVoters) beginQuery(id raft.ServerID) (absent, shouldQuery bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	inFlight, absent := a.queryInFlight[id]
	if absent {
		a.queryInFlight[id] = true
	}
	return absent, !inFlight
}

// endQuery takes the outcome of a question.
func (a *absentVoters) endQuery(id raft.ServerID, answered bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if answered {
		delete(a.queryInFlight, id)
		return
	}
	if a.queryInFlight == nil {
		a.queryInFlight = map[raft.ServerID]bool{}
	}
	a.queryInFlight[id] = false
}

func (a *absentVoters) list() []raft.ServerID {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Sorted(maps.Keys(a.queryInFlight))
}

func (a *absentVoters) clear() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.queryInFlight = nil
}

// queryVoters puts the question to the other followers in the background, and returns where the answers of those
// that are not absent arrive within a heartbeat. A failed question has the zero answer.
func (w *silenceWatch) queryVoters(ctx context.Context, voters []raft.Server) map[raft.ServerID]<-chan silenceView {
	awaited := map[raft.ServerID]<-chan silenceView{}
	for _, s := range voters {
		if s.ID == w.Peers.Self || s.ID == w.leader.server.ID {
			continue
		}
		answer := make(chan silenceView, 1)
		absent, shouldQuery := w.absent.beginQuery(s.ID)
		if !absent {
			awaited[s.ID] = answer
		}
		if shouldQuery {
			w.requests.Go(func() { answer <- w.queryVoter(ctx, s) })
		}
	}
	return awaited
}

func (w *silenceWatch) queryVoter(ctx context.Context, to raft.Server) (a silenceView) {
	ctx, cancel := context.WithTimeout(ctx, w.period.heartbeatInterval())
	defer cancel()
	err := w.Port.Call(ctx, peers.Endpoint(to), methodSilence, silenceQuery{string(w.leader.server.ID), w.leader.term}, &a)
	_, isOlderVersion := errors.AsType[*transport.RemoteError](err) // its version does not know the question
	w.absent.endQuery(to.ID, err == nil || isOlderVersion)
	if a.InTerm {
		w.sawPeerInTerm.Store(true)
	}
	return a
}

// silencePoll has the answers of one round, with the follower's own.
type silencePoll map[raft.ServerID]silenceView

// poll runs one round of a follower that finds the leader silent.
func (w *silenceWatch) poll(ctx context.Context, voters []raft.Server) silencePoll {
	p := silencePoll{}
	for id, answer := range w.queryVoters(ctx, voters) {
		p[id] = <-answer
	}
	p[w.Peers.Self] = silenceView{Silent: true, InTerm: true, Log: peers.EndOfLog(w.Raft), Absent: w.absent.list()}
	return p
}

func (p silencePoll) count(match func(silenceView) bool) (n int) {
	for _, a := range p {
		if match(a) {
			n++
		}
	}
	return n
}

// countSilent returns how many voters find the leader silent.
func (p silencePoll) countSilent() int { return p.count(func(a silenceView) bool { return a.Silent }) }

// hasRival reports whether another voter already stands for election.
func (p silencePoll) hasRival() bool {
	return p.count(func(a silenceView) bool { return a.Stands }) > 0
}

// rank returns how many turns self waits, and whether a voter ahead of it has not found the leader silent
// yet. A follower whose answer is missing may be ahead, too, unless it is absent for all that answered.
func (p silencePoll) rank(self raft.ServerID, voters []raft.Server) (turns int, yielding bool) {
	ends := map[raft.ServerID]peers.LogEnd{}
	for id, a := range p {
		if a.InTerm {
			ends[id] = a.Log
		}
	}
	order := sortByLog(voters, ends)
	turns = max(slices.Index(order, self), 0)
	yielding = slices.ContainsFunc(order[:turns], func(id raft.ServerID) bool { return !p[id].Silent })
	missing := len(voters) - 1 - len(order)
	for _, id := range p[self].Absent {
		if p.count(func(a silenceView) bool { return slices.Contains(a.Absent, id) }) == len(order) {
			missing--
		}
	}
	if missing > 0 {
		turns++
	}
	return turns, yielding
}
