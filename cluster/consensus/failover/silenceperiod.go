package failover

import (
	"slices"
	"sync"
	"time"
)

const (
	// minSilencePeriod is the shortest time for which a leader must be silent before a follower
	// suspects it, regardless of Raft's timeouts. Pauses of virtual machines and of the garbage
	// collector can be almost this long.
	minSilencePeriod = 300 * time.Millisecond
	// pauseWindow is how long a pause of the leader counts toward its typical pause.
	pauseWindow = time.Minute
	// falseSuspicionWindow is how long a follower doubles its timeout for a silent leader, after it
	// has learned that a deposed leader was still alive.
	falseSuspicionWindow = 10 * time.Minute
)

// silencePeriod is an adaptive timeout: how long a leader must be silent before this follower
// suspects it.
type silencePeriod struct {
	timeout time.Duration // Raft's heartbeat timeout

	mu                 sync.Mutex
	pauses             []leaderPause // the pauses within pauseWindow
	lastFalseSuspicion time.Time     // when a deposed leader last turned out to be alive
}

// leaderPause is a period in which the leader sent nothing, and after which it responded again.
type leaderPause struct {
	at     time.Time
	length time.Duration
}

// heartbeatInterval returns the time between two heartbeats.
func (p *silencePeriod) heartbeatInterval() time.Duration { return p.timeout / HeartbeatsPerTimeout }

// currentTimeout returns how long the leader must be silent before this follower suspects it. That
// is the longest of:
//   - three heartbeat intervals
//   - three times the leader's typical pause
//   - eight times fsyncP99
//
// The timeout is doubled if a live leader was recently deposed. The result is capped at Raft's own
// timeout, but is never below minSilencePeriod.
func (p *silencePeriod) currentTimeout(fsyncP99 time.Duration) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	d := max(3*p.heartbeatInterval(), 3*p.typicalPause(), 8*fsyncP99)
	if !p.lastFalseSuspicion.IsZero() && time.Since(p.lastFalseSuspicion) < falseSuspicionWindow {
		d *= 2
	}
	return max(minSilencePeriod, min(d, p.timeout))
}

// typicalPause returns the second longest recent pause, so that a single outlier does not count.
// The caller holds mu.
func (p *silencePeriod) typicalPause() time.Duration {
	p.dropOldPauses()
	var longest, second time.Duration
	for _, x := range p.pauses {
		longest, second = max(longest, x.length), max(second, min(longest, x.length))
	}
	return second
}

func (p *silencePeriod) dropOldPauses() {
	p.pauses = slices.DeleteFunc(p.pauses, func(x leaderPause) bool { return time.Since(x.at) >= pauseWindow })
}

// recordPause records that the leader sent nothing for the given duration, and then responded
// again.
func (p *silencePeriod) recordPause(length time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dropOldPauses()
	p.pauses = append(p.pauses, leaderPause{time.Now(), length})
}

// recordFalseSuspicion records that a leader was deposed although it was only slow.
func (p *silencePeriod) recordFalseSuspicion() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lastFalseSuspicion = time.Now()
}

// HeartbeatsPerTimeout is how many heartbeats the leader sends to each follower within a
// HeartbeatTimeout. It equals the minimum that Raft itself sends.
const HeartbeatsPerTimeout = 5
