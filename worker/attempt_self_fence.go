package worker

import (
	"sync"
	"time"
)

const selfFenceMargin = 500 * time.Millisecond // time for a handler to stop before the TTL expires

// selfFenceLease is the lease under which attempts in a queue with self-fencing may run without a
// response from the masters.
//
// A master reassigns a worker's tasks when it has received no heartbeat for a TTL. The master
// cannot have received the last acknowledged heartbeat before it was sent, so the lease starts at
// that send time. It expires earlier than the TTL by selfFenceMargin, and by 1 % of the TTL for
// clock drift.
type selfFenceLease struct {
	expire func() // cancels the self-fencing attempts

	mu        sync.Mutex
	ttl       time.Duration
	renewed   time.Time   // send time of the newest acknowledged heartbeat
	sendTimes []time.Time // of the current stream's unacknowledged heartbeats, starting at firstSeq
	firstSeq  uint64
	timer     *time.Timer
}

// onAttached resets the heartbeat numbers for a new stream, and renews the lease from sent, the
// send time of the acknowledged attach message.
func (l *selfFenceLease) onAttached(sent time.Time, ttl time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sendTimes = l.sendTimes[:0]
	l.firstSeq = 1
	l.ttl = ttl
	l.renew(sent)
}

// onHeartbeatSent records the send time of the stream's next heartbeat. Call it just before
// sending.
func (l *selfFenceLease) onHeartbeatSent() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sendTimes = append(l.sendTimes, time.Now())
}

// onHeartbeatAcked renews the lease from the send time of heartbeat seq. The acknowledgement also
// covers all earlier heartbeats.
func (l *selfFenceLease) onHeartbeatAcked(seq uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := seq - l.firstSeq
	if seq < l.firstSeq || n >= uint64(len(l.sendTimes)) {
		return // seq is not an unacknowledged heartbeat of this stream
	}
	l.renew(l.sendTimes[n])
	l.sendTimes = append(l.sendTimes[:0], l.sendTimes[n+1:]...)
	l.firstSeq = seq + 1
}

// renew restarts the lease at sent, unless it has already been renewed at a later time. The caller
// must hold l.mu.
func (l *selfFenceLease) renew(sent time.Time) {
	if l.ttl <= 0 || sent.Before(l.renewed) {
		return
	}
	l.renewed = sent
	remaining := time.Until(l.expiry())
	if l.timer == nil {
		l.timer = time.AfterFunc(remaining, l.expireIfDue)
		return
	}
	l.timer.Reset(remaining)
}

// expiry returns the time at which self-fencing attempts are cancelled. The caller must hold l.mu.
func (l *selfFenceLease) expiry() time.Time {
	return l.renewed.Add(l.ttl*99/100 - selfFenceMargin)
}

// expireIfDue cancels the self-fencing attempts, unless an acknowledgement has just renewed the
// lease.
func (l *selfFenceLease) expireIfDue() {
	if l.isExpired() {
		l.expire()
	}
}

// isExpired reports whether the lease has been started and has expired.
func (l *selfFenceLease) isExpired() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.timer != nil && !time.Now().Before(l.expiry())
}

// stop stops the expiry timer.
func (l *selfFenceLease) stop() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.timer != nil {
		l.timer.Stop()
	}
}
