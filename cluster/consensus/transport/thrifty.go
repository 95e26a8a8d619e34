package transport

import (
	"cmp"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// A commit needs a majority. While small entries follow each other within a millisecond or two, each costs
// a follower a request, a sync and several wake-ups, and those beyond the majority spend that for
// nothing. So the followers that answer fastest get every entry at once, and the reserve gets those of
// some milliseconds in one request, which is known as thrifty replication. What is
// acknowledged is on the disks of a majority as ever. If an entry is not committed about when it should be,
// the reserve gets it, too, and the slow follower soon is in the reserve itself.

const (
	// maxBatchDelay is the longest that an entry waits for a request to a follower in reserve.
	maxBatchDelay = 10 * time.Millisecond
	// maxThriftyLatency is the time within which a majority must answer for anything to be held back. Where
	// network or disks are slower, few requests would be saved, and it gains more to have all followers race.
	maxThriftyLatency = 2 * time.Millisecond
)

// Leader is what the transport asks of a Raft that leads.
type Leader interface {
	CommitIndex() uint64
	GetConfiguration() raft.ConfigurationFuture
}

// sendPacing is what decides when a sender's requests go. It is guarded by sender.mu.
type sendPacing struct {
	avgLatency time.Duration // from a request to its answer, smoothed; 0: not known
	sentAt     time.Time     // of the last request
	deferred   bool          // the newest entries are held back
	leader     Leader        // set with deferred
}

// recordLatency takes in how long an answer took.
func (p *sendPacing) recordLatency(took time.Duration) {
	if p.avgLatency == 0 {
		p.avgLatency = took
	}
	p.avgLatency = max(p.avgLatency+(took-p.avgLatency)/8, 1)
}

// rankedFollower is a sender with how long its next answer is expected to take.
type rankedFollower struct {
	*sender
	delay time.Duration
}

// unknownDelay is the delay of a follower that is not counted on.
const unknownDelay = time.Hour

// SendAhead is given new entries by the main loop of the Raft that leads, before it writes them. They go
// to the followers meanwhile.
func (r *Raft) SendAhead(leader Leader, logs []*raft.Log) {
	now, commit := time.Now(), leader.CommitIndex()
	all, needed := r.rankFollowers(leader.GetConfiguration().Configuration(), logs, now)
	thrifty := needed > 0 && needed <= len(all) && all[needed-1].delay <= maxThriftyLatency &&
		logs[len(logs)-1].Type != raft.LogConfiguration
	for i, f := range all {
		var commitTimeout time.Duration
		if thrifty && i >= needed {
			commitTimeout = 2*all[needed-1].delay + time.Millisecond
		}
		if !f.deferIfReserve(leader, commitTimeout, now) {
			f.sendAhead(logs, commit)
		}
	}
}

// rankFollowers returns those that have a sender, the fastest voter first, and how many voters a commit needs
// beside the leader.
func (r *Raft) rankFollowers(members raft.Configuration, logs []*raft.Log, now time.Time) (all []rankedFollower, needed int) {
	r.mu.Lock()
	for p := range r.pipelines {
		if s, ok := p.AppendPipeline.(*sender); ok {
			all = append(all, rankedFollower{s, unknownDelay})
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

// expectedDelay is how long the follower would take to answer a request with these entries.
func (s *sender) expectedDelay(logs []*raft.Log, now time.Time) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.avgLatency == 0 || !s.followsEnd(logs):
		return unknownDelay
	case len(s.inFlight) > 0:
		return max(s.avgLatency, now.Sub(s.inFlight[0].sent))
	}
	return s.avgLatency
}

// deferIfReserve decides whether the newest entries wait, and for how long the others may take to commit them.
// Without patience they do not.
func (s *sender) deferIfReserve(leader Leader, commitTimeout time.Duration, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	remaining, wasDeferred := maxBatchDelay-now.Sub(s.sentAt), s.deferred
	switch s.deferred, s.leader = commitTimeout > 0 && remaining > 0, leader; {
	case s.deferred:
		s.flushTimer.Reset(min(remaining, commitTimeout))
	case wasDeferred:
		s.flushTimer.Stop()
	}
	return s.deferred
}

// flushDeferred sends what is held, unless it is committed and may wait for more.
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
