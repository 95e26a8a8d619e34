package transport

import (
	"time"

	"github.com/hashicorp/raft"
)

// heartbeatPacer aligns Raft's heartbeats to a common beat. The library sends each follower its
// heartbeats at random times, ten to twenty per heartbeat timeout. On an idle leader, each
// heartbeat wakes the process twice, and the wakeups are most of the cost. Aligned heartbeats share
// their wakeups. The interval between beats is a fifth of the timeout, which is also the library's
// longest interval.
type heartbeatPacer struct {
	interval time.Duration // 0 disables the pacing
	epoch    time.Time
	stop     <-chan struct{}
}

// wait blocks until the next beat. It returns immediately just after a beat, so that a heartbeat
// that has missed the beat by the duration of a call need not wait for the next.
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

// sleep blocks until the last beat within d, and returns true. It returns false if wake or stop
// interrupts it.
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

// resendAfterBeats is the number of beats after which a pipeline resends an unchanged request.
const resendAfterBeats = 5

// isHeartbeat reports whether a request is a heartbeat. Unlike Raft's replication requests, a
// heartbeat has no position in the log.
func isHeartbeat(args *raft.AppendEntriesRequest) bool {
	return len(args.Entries) == 0 && args.PrevLogEntry == 0 && args.LeaderCommitIndex == 0
}
