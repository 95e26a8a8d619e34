package worker

import (
	"sync"
	"time"
)

const selfFenceMargin = 500 * time.Millisecond // for a handler to end

// selfFenceLease is how long attempts that fence themselves may run without an
// answer from the masters. A master gives a silent worker's tasks to others when it
// has received no heartbeat for a TTL. It received the last one that it answered no
// earlier than that one was sent, so the lease counts from there. It ends a little
// before the TTL does: 1 % of the TTL is for clocks of unequal speed.
type selfFenceLease struct {
	expire func() // ends these attempts

	mu        sync.Mutex
	ttl       time.Duration
	renewed   time.Time   // when the newest heartbeat that was answered was sent
	sendTimes []time.Time // of the heartbeats of the present stream, by number, from first on
	firstSeq  uint64
	timer     *time.Timer
}

// onAttached starts over with a new stream, whose attach was sent at the given time
// and was answered.
func (l *selfFenceLease) onAttached(sent time.Time, ttl time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sendTimes, l.firstSeq, l.ttl = l.sendTimes[:0], 1, ttl
	l.renew(sent)
}

// onHeartbeatSent notes that the next heartbeat of the stream is about to be sent.
func (l *selfFenceLease) onHeartbeatSent() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sendTimes = append(l.sendTimes, time.Now())
}

// onHeartbeatAcked takes the answer to a heartbeat, and those before it.
func (l *selfFenceLease) onHeartbeatAcked(seq uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := seq - l.firstSeq
	if seq < l.firstSeq || n >= uint64(len(l.sendTimes)) {
		return // not an answer to a heartbeat of this stream
	}
	l.renew(l.sendTimes[n])
	l.sendTimes = append(l.sendTimes[:0], l.sendTimes[n+1:]...)
	l.firstSeq = seq + 1
}

// renew moves the end of the lease. Called with mu held.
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

// expiry is when attempts must have ended. Called with mu held.
func (l *selfFenceLease) expiry() time.Time {
	return l.renewed.Add(l.ttl*99/100 - selfFenceMargin)
}

// expireIfDue ends the attempts, unless an answer has just renewed the lease.
func (l *selfFenceLease) expireIfDue() {
	if l.isExpired() {
		l.expire()
	}
}

// isExpired reports whether the lease has run out.
func (l *selfFenceLease) isExpired() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.timer != nil && !time.Now().Before(l.expiry())
}

// stop ends the timer.
func (l *selfFenceLease) stop() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.timer != nil {
		l.timer.Stop()
	}
}
