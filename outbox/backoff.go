package outbox

import (
	"crypto/sha256"
	"encoding/hex"
	"time"
)

// A queue that rejects a row backs off for minBackoff. The delay doubles with each further
// rejection, up to maxBackoff, until the queue accepts a row. A queue's rejections are logged at
// most once per rejectionLogInterval.
const (
	minBackoff           = 250 * time.Millisecond
	maxBackoff           = 8 * time.Second
	rejectionLogInterval = time.Minute
)

// queueTag returns a queue's tag, which is derived from its name. While a queue is backing off, its
// rows are parked: their holder column is set to the tag, so that polls can skip them. A tag starts
// with q, so it never equals the hexadecimal key that a claim stores in that column.
func queueTag(queue string) string {
	sum := sha256.Sum256([]byte(queue))
	return "q" + hex.EncodeToString(sum[:])[:31]
}

// backoffTable tracks the queues that have recently rejected a row, keyed by their tags.
type backoffTable struct {
	queues        map[string]*queueBackoff
	hasNewBackoff bool // a queue has started a backoff since the relay's last poll
}

type queueBackoff struct {
	waiting  bool
	until    time.Time
	delay    time.Duration // the previous delay, or zero after the queue has accepted a row
	loggedAt time.Time
}

// skippedTags returns the tags (see queueTag) of the queues that are backing off, so that the next
// poll skips their rows. No backoff expires if another one has started since the previous poll.
// Otherwise the retries of many failing queues could fill every poll.
func (b *backoffTable) skippedTags(now time.Time) (tags []string) {
	for tag, q := range b.queues {
		q.waiting = q.waiting && (b.hasNewBackoff || now.Before(q.until))
		if q.waiting {
			tags = append(tags, tag)
		} else if now.Sub(q.until) > rejectionLogInterval {
			delete(b.queues, tag)
		}
	}
	b.hasNewBackoff = false
	return tags
}

func (b *backoffTable) isWaiting(tag string) bool {
	q := b.queues[tag]
	return q != nil && q.waiting
}

// waitUntil makes a queue back off until a time, and returns the queue's state.
func (b *backoffTable) waitUntil(tag string, until time.Time) *queueBackoff {
	if b.queues == nil {
		b.queues = map[string]*queueBackoff{}
	}
	q := b.queues[tag]
	if q == nil {
		q = new(queueBackoff)
		b.queues[tag] = q
	}
	q.waiting = true
	q.until = until
	b.hasNewBackoff = true
	return q
}

// recordRejection starts a queue's next backoff. It returns the delay, and whether to log the
// rejection.
func (b *backoffTable) recordRejection(tag string, now time.Time) (delay time.Duration, shouldLog bool) {
	q := b.waitUntil(tag, now)
	q.delay = min(max(2*q.delay, minBackoff), maxBackoff)
	q.until = now.Add(q.delay)
	shouldLog = now.Sub(q.loggedAt) >= rejectionLogInterval
	if shouldLog {
		q.loggedAt = now
	}
	return q.delay, shouldLog
}

func (b *backoffTable) recordSuccess(tag string) {
	if q := b.queues[tag]; q != nil {
		q.delay = 0
	}
}
