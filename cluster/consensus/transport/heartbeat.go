package transport

import (
	"time"

	"github.com/hashicorp/raft"
)

// heartbeatPacer lets Raft's heartbeats out together. The library sends each follower
// its own at random times, ten to twenty within a heartbeat time-out, and on an
// idle leader each wakes the process twice; what that costs is mostly the waking.
// On the beat, a fifth of the time-out, which is the longest pause of the library,
// they share it.
type heartbeatPacer struct {
	interval time.Duration // 0: off
	epoch    time.Time
	stop     <-chan struct{}
}

// wait returns on the beat, or at once just after it: a heartbeat that is late for one
// by the time that a call takes must not wait for the next.
func (p *heartbeatPacer) wait() {
	if p.interval <= 0 {
		return
	}
	sinceBeat := time.Since(p.epoch) % p.interval
	if sinceBeat < p.interval/4 {
		return
	}
	t := time.NewTimer(p.interval - sinceBeat)
	defer t.Stop()
	select {
	case <-t.C:
	case <-p.stop:
	}
}

// sleep returns true on the beat before d is over, or false when stirred.
func (p *heartbeatPacer) sleep(d time.Duration, wake <-chan struct{}) bool {
	t := time.NewTimer(d - (time.Since(p.epoch)+d)%p.interval)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-wake:
	case <-p.stop:
	}
	return false
}

// resendAfterBeats is after how many beats a pipeline says again what it said last.
const resendAfterBeats = 5

// isHeartbeat reports whether a request is one: those of Raft's replication say
// where in the log they belong.
func isHeartbeat(args *raft.AppendEntriesRequest) bool {
	return len(args.Entries) == 0 && args.PrevLogEntry == 0 && args.LeaderCommitIndex == 0
}
