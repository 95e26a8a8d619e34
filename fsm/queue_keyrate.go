package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
)

// The rate limit per key has one token bucket for each concurrency key, of the kind that
// queue_rate.go describes. A key without a token is blocked like a key at its concurrency limit.
// The key is unblocked by the first log entry that is applied once its next token is due. If tasks
// are waiting for the key, a tick is scheduled for that time, so that there is such an entry.
// A key that a handler holds has a bucket even if the queue has no such rate limit (queue_hold.go).

// keyDeadline is an entry in an index of concurrency keys by time.
type keyDeadline struct {
	at         int64
	queue, key string
}

func (a keyDeadline) before(b keyDeadline) bool {
	if a.at != b.at {
		return a.at < b.at
	}
	if a.queue != b.queue {
		return a.queue < b.queue
	}
	return a.key < b.key
}

func newKeyDeadlineSet() ordered.Set[keyDeadline] {
	return ordered.NewSet(keyDeadline.before)
}

// keyRateTokenAvailableAt returns the time from which a key has a rate token, which may be in the past.
func (q *queueState) keyRateTokenAvailableAt(key string) int64 {
	if key == "" || q.rec.tokenBucketFullAtByKey == nil {
		return 0
	}
	at, _ := q.rec.tokenBucketFullAtByKey.Get(key)
	return at - q.keyRate.burstWindow
}

// takeKeyRateToken takes a token from the bucket of the task's key, for a start.
func (m *Machine) takeKeyRateToken(q *queueState, t *Task) {
	key := t.ConcurrencyKey()
	if q.keyRate.timePerToken == 0 || key == "" {
		return
	}
	at, _ := m.editKeyBuckets(q).Get(key)
	m.setKeyTokenBucketFullAt(q, key, base.AddTime(max(at, m.now), q.keyRate.timePerToken))
}

// editKeyBuckets returns the writable token buckets of a queue's keys.
func (m *Machine) editKeyBuckets(q *queueState) ordered.Map[string, int64] {
	rec := m.editQueue(q)
	if rec.tokenBucketFullAtByKey == nil {
		rec.tokenBucketFullAtByKey = ordered.NewMap[string, int64]()
	}
	return rec.tokenBucketFullAtByKey
}

// setKeyTokenBucketFullAt sets the time at which a key's token bucket is full again. If that time is not in
// the future, it drops the bucket, because a full bucket is the same as none.
func (m *Machine) setKeyTokenBucketFullAt(q *queueState, key string, at int64) {
	fullAt, name := m.editKeyBuckets(q), q.rec.name
	if old, had := fullAt.Delete(key); had {
		m.recordHashSum -= q.keyBucketHash(key, old)
		m.refillingKeys.Delete(keyDeadline{old, name, key})
	}
	if at > m.now {
		m.addKeyTokenBucket(q, key, at)
	}
}

func (m *Machine) addKeyTokenBucket(q *queueState, key string, at int64) {
	q.rec.tokenBucketFullAtByKey.Set(key, at)
	m.recordHashSum += q.keyBucketHash(key, at)
	m.refillingKeys.Set(keyDeadline{at, q.rec.name, key})
}

func (q *queueState) keyBucketHash(key string, at int64) base.Hash {
	return base.Hash(2).Text(q.rec.name).Text(key).Word(uint64(at))
}

// setKeyThrottledUntil records that the waiting tasks of a concurrency key must wait for a rate
// token until the given time. If at is 0, it removes the key from Machine.throttledKeys instead.
func (m *Machine) setKeyThrottledUntil(q *queueState, k *concurrencyKey, at int64) {
	if at == k.throttledUntil {
		return
	}
	if k.throttledUntil != 0 {
		m.throttledKeys.Delete(keyDeadline{k.throttledUntil, q.rec.name, k.name})
		q.throttledKeyCount--
	}
	if at != 0 {
		m.throttledKeys.Set(keyDeadline{at, q.rec.name, k.name})
		q.throttledKeyCount++
	}
	k.throttledUntil = at
}

// maxDroppedBucketsPerEntry limits how many full token buckets one entry drops. After an hour
// without entries, there may be any number of them. Dropping them late has no other effect.
const maxDroppedBucketsPerEntry = 1 << 10

// unblockThrottledKeys unblocks the keys that have a rate token again, and drops the buckets that are
// full.
func (m *Machine) unblockThrottledKeys() {
	lastQueue := ""
	for {
		it, found := m.throttledKeys.Min()
		if !found || it.at > m.now {
			break
		}
		q := m.queueStates[it.queue]
		q.enforceKeyLimits(q.keys[it.key])
		if it.queue != lastQueue {
			m.emit(Event{Kind: QueueOpened, Name: it.queue})
		}
		lastQueue = it.queue
	}
	for range maxDroppedBucketsPerEntry {
		it, found := m.refillingKeys.Min()
		if !found || it.at > m.now {
			break
		}
		m.setKeyTokenBucketFullAt(m.queueStates[it.queue], it.key, 0)
	}
}

// changeKeyRate applies a new rate limit per key, and reports whether it differs from the old
// limit.
func (m *Machine) changeKeyRate(q *queueState, r tokenRate) bool {
	if r == q.keyRate {
		return false
	}
	q.keyRate = r
	m.editQueue(q).keyHold = HandlerHold{}
	m.limitKeyBuckets(q)
	return true
}

// limitKeyBuckets leaves the bucket of each key at worst empty, however much debt it had. Without a
// rate limit per key, it drops all buckets.
func (m *Machine) limitKeyBuckets(q *queueState) {
	if q.rec.tokenBucketFullAtByKey == nil {
		return
	}
	for _, key := range q.rec.tokenBucketFullAtByKey.Keys() {
		at, _ := q.rec.tokenBucketFullAtByKey.Get(key)
		m.setKeyTokenBucketFullAt(q, key, min(at, m.emptyBucketFullAt(q.keyRate)))
	}
}

func encodeKeyTimes(times ordered.Map[string, int64]) (out []*fsmpb.KeyTimeRecord) {
	if times != nil {
		times.Scan(func(key string, at int64) bool {
			out = append(out, &fsmpb.KeyTimeRecord{Key: key, At: at})
			return true
		})
	}
	return out
}

// loadKeyBuckets restores the token buckets of a queue's keys from a snapshot.
func (m *Machine) loadKeyBuckets(q *queueState, records []*fsmpb.KeyTimeRecord) error {
	if len(records) > 0 {
		q.rec.tokenBucketFullAtByKey = ordered.NewMap[string, int64]()
	}
	for i, r := range records {
		if (i > 0 && records[i-1].Key >= r.Key) || r.Key == "" || (q.keyRate.timePerToken == 0 && !m.atLevel(feature.Holds)) {
			return base.ErrInconsistent
		}
		m.addKeyTokenBucket(q, r.Key, r.At)
	}
	return nil
}
