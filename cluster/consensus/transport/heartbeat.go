package transport

import (
	"time"

	"github.com/hashicorp/raft"
)

// heartbeatPacer delays heartbeats until the next tick of a fixed interval, called a beat, so that
// the heartbeats to all followers are sent together.
//
// hashicorp/raft sends each follower its heartbeats at random times, ten to twenty per heartbeat
// timeout. On an idle leader, each heartbeat wakes the process twice, and these wakeups are most of
// the cost. Heartbeats that are sent together share their wakeups. The interval is a fifth of the
// heartbeat timeout, which is also the longest interval that hashicorp/raft uses.
type heartbeatPacer struct {
	interval time.Duration // 0 disables the pacing
	epoch    time.Time
	stop     <-chan struct{}
}

// wait blocks until the next tick of the pacer's interval. Just after a tick, it returns
// immediately instead, so that a heartbeat that has narrowly missed the tick need not wait for the
// next one.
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

// sleep blocks until the last tick of the pacer's interval that is at most d away, and returns
// true. It returns false if a signal on wake or p.stop interrupts it.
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

// resendAfterBeats is the number of heartbeat intervals after which a pipeline resends an unchanged
// request.
const resendAfterBeats = 5

// isHeartbeat reports whether a request is a heartbeat. Unlike Raft's replication requests, a
// heartbeat has no position in the log.
func isHeartbeat(args *raft.AppendEntriesRequest) bool {
	return len(args.Entries) == 0 && args.PrevLogEntry == 0 && args.LeaderCommitIndex == 0
}
