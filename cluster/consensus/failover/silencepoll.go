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

// This file polls the other voters about a silent leader. A polling round must not wait for voters
// that went down together with the leader, as happens when a zone loses power. Waiting one
// heartbeat interval for them would take longer than the delay between two candidates, so two
// followers would start an election after the same round.
//
// A voter that has left a query unanswered is therefore marked absent. It is still queried, but no
// round waits for it. A follower sends its first queries together with its first probe of the
// leader, so it knows the absent voters by the time it suspects the leader.

// absentVoters is the set of voters that did not respond to this follower's last query about the
// current leader.
type absentVoters struct {
	mu sync.Mutex
	// queryInFlight has a key for each absent voter. The value is true while a query to that voter
	// is in flight.
	queryInFlight map[raft.ServerID]bool
}

// beginQuery reports whether a voter is absent, and whether to send it a query. An absent voter
// gets only one query at a time.
func (a *absentVoters) beginQuery(id raft.ServerID) (absent, shouldQuery bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	inFlight, absent := a.queryInFlight[id]
	if absent {
		a.queryInFlight[id] = true
	}
	return absent, !inFlight
}

// endQuery records whether a voter has responded to a query.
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

// queryVoters queries the other followers in the background. For each follower that is not absent,
// it returns a channel that receives the response within a heartbeat. A failed query yields the
// zero response.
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
	// the voter is alive, but its version does not support the call
	_, isOlderVersion := errors.AsType[*transport.RemoteError](err)
	w.absent.endQuery(to.ID, err == nil || isOlderVersion)
	if a.InTerm {
		w.sawPeerInTerm.Store(true)
	}
	return a
}

// silencePoll holds each voter's response to one round of asking whether the leader is silent. It
// includes this follower's own opinion.
type silencePoll map[raft.ServerID]silenceView

// poll collects the responses of one round. It counts this follower's own view as "silent", so call
// it only while this follower suspects the leader.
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

// countSilent returns how many voters consider the leader silent.
func (p silencePoll) countSilent() int { return p.count(func(a silenceView) bool { return a.Silent }) }

// hasRival reports whether another voter has already stood for election.
func (p silencePoll) hasRival() bool {
	return p.count(func(a silenceView) bool { return a.Stands }) > 0
}

// rank returns the position of self in the order of candidates, in which the longest log comes
// first. The position is a number of turns, each one electionStagger long, that self waits before
// it starts an election. yielding reports whether a higher-ranked voter does not consider the
// leader silent yet.
//
// If any follower has not responded, it might rank higher, so rank adds one turn. A follower that
// all responding voters report as absent is ignored.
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
