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
	// holdFor is the longest that an entry waits for a request to a follower in reserve.
	holdFor = 10 * time.Millisecond
	// quickAnswer is the time within which a majority must answer for anything to be held back. Where
	// network or disks are slower, few requests would be saved, and it gains more to have all followers race.
	quickAnswer = 2 * time.Millisecond
)

// Leader is what the transport asks of a Raft that leads.
type Leader interface {
	CommitIndex() uint64
	GetConfiguration() raft.ConfigurationFuture
}

// pace is what decides when a sender's requests go. It is guarded by sender.mu.
type pace struct {
	usual    time.Duration // from a request to its answer, smoothed; 0: not known
	sentAt   time.Time     // of the last request
	deferred bool          // the newest entries are held back
	leader   Leader        // set with deferred
}

// noteAnswer takes in how long an answer took.
func (p *pace) noteAnswer(took time.Duration) {
	if p.usual == 0 {
		p.usual = took
	}
	p.usual = max(p.usual+(took-p.usual)/8, 1)
}

// follower is a sender with how long its next answer is expected to take.
type follower struct {
	*sender
	delay time.Duration
}

// never is the delay of a follower that is not counted on.
const never = time.Hour

// SendAhead is given new entries by the main loop of the Raft that leads, before it writes them. They go
// to the followers meanwhile.
func (r *Raft) SendAhead(leader Leader, logs []*raft.Log) {
	now, commit := time.Now(), leader.CommitIndex()
	all, needed := r.followers(leader.GetConfiguration().Configuration(), logs, now)
	thrifty := needed > 0 && needed <= len(all) && all[needed-1].delay <= quickAnswer &&
		logs[len(logs)-1].Type != raft.LogConfiguration
	for i, f := range all {
		var patience time.Duration
		if thrifty && i >= needed {
			patience = 2*all[needed-1].delay + time.Millisecond
		}
		if !f.holdsBack(leader, patience, now) {
			f.sendAhead(logs, commit)
		}
	}
}

// followers returns those that have a sender, the fastest voter first, and how many voters a commit needs
// beside the leader.
func (r *Raft) followers(members raft.Configuration, logs []*raft.Log, now time.Time) (all []follower, needed int) {
	r.mu.Lock()
	for p := range r.pipes {
		if s, ok := p.AppendPipeline.(*sender); ok {
			all = append(all, follower{s, never})
		}
	}
	r.mu.Unlock()
	voters := 0
	for _, m := range members.Servers {
		if m.Suffrage != raft.Voter {
			continue
		}
		voters++
		if i := slices.IndexFunc(all, func(f follower) bool { return f.to == m.ID }); i >= 0 {
			all[i].delay = all[i].expectedDelay(logs, now)
		}
	}
	slices.SortFunc(all, func(a, b follower) int { return cmp.Or(cmp.Compare(a.delay, b.delay), cmp.Compare(a.to, b.to)) })
	return all, voters / 2
}

// expectedDelay is how long the follower would take to answer a request with these entries.
func (s *sender) expectedDelay(logs []*raft.Log, now time.Time) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.usual == 0 || !s.isNext(logs):
		return never
	case len(s.unanswered) > 0:
		return max(s.usual, now.Sub(s.unanswered[0].sent))
	}
	return s.usual
}

// holdsBack decides whether the newest entries wait, and for how long the others may take to commit them.
// Without patience they do not.
func (s *sender) holdsBack(leader Leader, patience time.Duration, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	left, was := holdFor-now.Sub(s.sentAt), s.deferred
	switch s.deferred, s.leader = patience > 0 && left > 0, leader; {
	case s.deferred:
		s.release.Reset(min(left, patience))
	case was:
		s.release.Stop()
	}
	return s.deferred
}

// releaseHeld sends what is held, unless it is committed and may wait for more.
func (s *sender) releaseHeld() {
	s.mu.Lock()
	left := holdFor - time.Since(s.sentAt)
	if left > 0 && s.held != nil && s.leader.CommitIndex() >= s.end.index {
		s.release.Reset(left)
		s.mu.Unlock()
		return
	}
	s.deferred = false
	s.commit = max(s.commit, s.leader.CommitIndex())
	s.mu.Unlock()
	s.flush()
}
