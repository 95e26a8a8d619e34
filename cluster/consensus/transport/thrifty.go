package transport

import (
	"cmp"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// This file implements thrifty replication. A commit needs only a quorum. When small entries follow
// each other within a millisecond or two, each entry costs a follower a request, an fsync and
// several wakeups, which is wasted on the followers beyond the quorum. The fastest followers
// therefore receive every entry immediately, while the others, the reserve, receive several
// milliseconds of entries in one request.
//
// An acknowledged entry is still on the disks of a quorum. If an entry is not committed in about
// the expected time, it is sent to the reserve too, and the slow follower soon moves into the
// reserve itself.

const (
	// maxBatchDelay is the longest time for which an entry is withheld from a follower that the
	// quorum does not need.
	maxBatchDelay = 10 * time.Millisecond
	// maxQuorumLatencyForBatching is the time within which a quorum must respond for entries to be
	// withheld from the other followers and sent in batches. With a slower network or slower disks,
	// batching would save few requests, so every entry is sent to all followers immediately.
	maxQuorumLatencyForBatching = 2 * time.Millisecond
)

// Leader is the part of the leader's Raft that the transport uses.
type Leader interface {
	CommitIndex() uint64
	GetConfiguration() raft.ConfigurationFuture
}

// sendPacing holds the state that decides when a sender's requests are sent. It is guarded by
// sender.mu.
type sendPacing struct {
	avgLatency time.Duration // the moving average of the time from a request to its response, or 0 if unknown
	sentAt     time.Time     // when the last request was sent
	// deferred is set while the newest entries are being withheld from this follower, in order to
	// send them in one batch.
	deferred bool
	// leader provides the current commit index when withheld entries are due. It is set whenever
	// deferred is set.
	leader Leader
}

// recordLatency adds the latency of a response to the moving average.
func (p *sendPacing) recordLatency(took time.Duration) {
	if p.avgLatency == 0 {
		p.avgLatency = took
	}
	p.avgLatency = max(p.avgLatency+(took-p.avgLatency)/8, 1)
}

// rankedFollower is a sender together with the expected latency of its next response.
type rankedFollower struct {
	*sender
	delay time.Duration
}

// unknownResponseTime stands in for the expected response time of a follower that cannot be relied
// on for the next commit. It is so long that such a follower ranks last.
const unknownResponseTime = time.Hour

// SendAhead sends new entries to the followers while the leader writes them to its own log. For
// followers that the quorum does not need, it may instead delay the entries, to send them in a
// batch. Raft's main loop on the leader calls it just before the write.
func (r *Raft) SendAhead(leader Leader, logs []*raft.Log) {
	now, commit := time.Now(), leader.CommitIndex()
	all, needed := r.rankFollowers(leader.GetConfiguration().Configuration(), logs, now)
	thrifty := needed > 0 && needed <= len(all) && all[needed-1].delay <= maxQuorumLatencyForBatching &&
		logs[len(logs)-1].Type != raft.LogConfiguration
	for i, f := range all {
		var commitTimeout time.Duration
		if thrifty && i >= needed {
			commitTimeout = 2*all[needed-1].delay + time.Millisecond
		}
		if !f.deferIfNotNeededForQuorum(leader, commitTimeout, now) {
			f.sendAhead(logs, commit)
		}
	}
}

// rankFollowers returns the followers whose replication pipeline is a *sender, with the fastest
// voter first. needed is how many voters a commit needs in addition to the leader.
func (r *Raft) rankFollowers(members raft.Configuration, logs []*raft.Log, now time.Time) (all []rankedFollower, needed int) {
	r.mu.Lock()
	for p := range r.pipelines {
		if s, ok := p.AppendPipeline.(*sender); ok {
			all = append(all, rankedFollower{s, unknownResponseTime})
		}
	}
	r.mu.Unlock()
	voters := 0
	for _, m := range members.Servers {
		if m.Suffrage != raft.Voter {
			continue
		}
		voters++
		if i := slices.IndexFunc(all, func(f rankedFollower) bool { return f.to == m.ID }); i >= 0 {
			all[i].delay = all[i].expectedDelay(logs, now)
		}
	}
	slices.SortFunc(all, func(a, b rankedFollower) int { return cmp.Or(cmp.Compare(a.delay, b.delay), cmp.Compare(a.to, b.to)) })
	return all, voters / 2
}

// expectedDelay returns how long the follower would take to respond to a request with these
// entries.
func (s *sender) expectedDelay(logs []*raft.Log, now time.Time) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.avgLatency == 0 || !s.continuesSentEntries(logs):
		return unknownResponseTime
	case len(s.inFlight) > 0:
		return max(s.avgLatency, now.Sub(s.inFlight[0].sent))
	}
	return s.avgLatency
}

// deferIfNotNeededForQuorum decides whether to withhold the newest entries from this follower, and
// reports the decision. commitTimeout is how long the faster followers have to commit the entries
// before they are sent to this follower anyway. The caller passes 0 if the quorum needs this
// follower, and nothing is then withheld.
func (s *sender) deferIfNotNeededForQuorum(leader Leader, commitTimeout time.Duration, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	remaining, wasDeferred := maxBatchDelay-now.Sub(s.sentAt), s.deferred
	s.deferred, s.leader = commitTimeout > 0 && remaining > 0, leader
	switch {
	case s.deferred:
		s.flushTimer.Reset(min(remaining, commitTimeout))
	case wasDeferred:
		s.flushTimer.Stop()
	}
	return s.deferred
}

// flushDeferred runs when flushTimer fires, and sends the entries that were withheld from the
// follower. If the other followers have already committed them, there is no hurry, so it keeps
// collecting entries until maxBatchDelay has passed since the last request.
func (s *sender) flushDeferred() {
	s.mu.Lock()
	remaining := maxBatchDelay - time.Since(s.sentAt)
	if remaining > 0 && s.batch != nil && s.leader.CommitIndex() >= s.end.index {
		s.flushTimer.Reset(remaining)
		s.mu.Unlock()
		return
	}
	s.deferred = false
	s.commit = max(s.commit, s.leader.CommitIndex())
	s.mu.Unlock()
	s.flush()
}
