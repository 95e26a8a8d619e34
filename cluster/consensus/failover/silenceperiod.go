package failover

import (
	"slices"
	"sync"
	"time"
)

const (
	// minSilencePeriod is the shortest silence that counts against a leader, whatever the Raft timing.
	// Pauses of virtual machines and of the garbage collector are not far below it.
	minSilencePeriod = 300 * time.Millisecond
	// pauseWindow is how long a pause of the leader counts towards its usual pauses.
	pauseWindow = time.Minute
	// falseSuspicionWindow is how long the period stays doubled after a live leader was deposed.
	falseSuspicionWindow = 10 * time.Minute
)

// silencePeriod learns how long a leader must be silent before this follower suspects it.
type silencePeriod struct {
	timeout time.Duration // Raft's heartbeat timeout

	mu                 sync.Mutex
	pauses             []leaderPause // within pauseWindow
	lastFalseSuspicion time.Time     // when a deposed leader last turned out to be alive
}

// leaderPause is a silence that ended with a late sign of life.
type leaderPause struct {
	at     time.Time
	length time.Duration
}

// heartbeatInterval returns the time between two heartbeats.
func (p *silencePeriod) heartbeatInterval() time.Duration { return p.timeout / HeartbeatsPerTimeout }

// length returns the period: three heartbeats, three times the leader's usual pause, or eight
// times the p99 of fsync, whichever is longest. It is doubled after a mistake, and never exceeds
// Raft's own timeout unless that is below minSilencePeriod.
func (p *silencePeriod) length(fsyncP99 time.Duration) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	d := max(3*p.heartbeatInterval(), 3*p.typicalPause(), 8*fsyncP99)
	if !p.lastFalseSuspicion.IsZero() && time.Since(p.lastFalseSuspicion) < falseSuspicionWindow {
		d *= 2
	}
	return max(minSilencePeriod, min(d, p.timeout))
}

// typicalPause returns the second longest recent pause, so that a single one does not count.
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

// recordPause records a silence that the leader ended itself.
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

// HeartbeatsPerTimeout heartbeats go to each follower within a HeartbeatTimeout: as
// many as Raft sends at least.
const HeartbeatsPerTimeout = 5
