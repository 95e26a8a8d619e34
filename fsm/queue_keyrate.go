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

// keyBucket is the token bucket of a concurrency key.
type keyBucket struct {
	fullAt int64 // when the bucket is full again
	// heldUntil is the end of the key's last hold, from feature level 8 on, or 0. The bucket has no
	// token before then.
	heldUntil int64
}

// keyBucket returns the bucket of a key, or the zero value if it is full.
func (q *queueState) keyBucket(key string) (b keyBucket) {
	if q.rec.bucketByKey != nil {
		b, _ = q.rec.bucketByKey.Get(key)
	}
	return b
}

// keyRateTokenAvailableAt returns the time from which a key has a rate token, which may be in the past.
func (q *queueState) keyRateTokenAvailableAt(key string) int64 {
	if key == "" || q.rec.bucketByKey == nil {
		return 0
	}
	return q.keyBucket(key).fullAt - q.keyRate.burstWindow
}

// takeKeyRateToken takes a token from the bucket of the task's key, for a start.
func (m *Machine) takeKeyRateToken(q *queueState, t *Task) {
	key := t.ConcurrencyKey()
	if q.keyRate.timePerToken == 0 || key == "" {
		return
	}
	m.setKeyBucket(q, key, keyBucket{fullAt: base.AddTime(max(q.keyBucket(key).fullAt, m.now), q.keyRate.timePerToken)})
}

// setKeyBucket replaces a key's token bucket. It drops a bucket that is full, because that is the same
// as none.
func (m *Machine) setKeyBucket(q *queueState, key string, b keyBucket) {
	rec := m.editQueue(q)
	if rec.bucketByKey == nil {
		rec.bucketByKey = ordered.NewMap[string, keyBucket]()
	}
	if old, had := rec.bucketByKey.Delete(key); had {
		m.recordHashSum -= q.keyBucketHash(key, old)
		m.refillingKeys.Delete(keyDeadline{old.fullAt, rec.name, key})
	}
	if b.fullAt > m.now {
		m.addKeyBucket(q, key, b)
	}
}

func (m *Machine) addKeyBucket(q *queueState, key string, b keyBucket) {
	q.rec.bucketByKey.Set(key, b)
	m.recordHashSum += q.keyBucketHash(key, b)
	m.refillingKeys.Set(keyDeadline{b.fullAt, q.rec.name, key})
}

func (q *queueState) keyBucketHash(key string, b keyBucket) base.Hash {
	h := base.Hash(2).Text(q.rec.name).Text(key).Word(uint64(b.fullAt))
	if b.heldUntil != 0 {
		h = h.Word(uint64(b.heldUntil))
	}
	return h
}

// keysWithBuckets returns the keys whose buckets are not full, sorted.
func (q *queueState) keysWithBuckets() []string {
	if q.rec.bucketByKey == nil {
		return nil
	}
	return q.rec.bucketByKey.Keys()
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
		m.setKeyBucket(m.queueStates[it.queue], it.key, keyBucket{})
	}
}

// changeKeyRate applies a new rate limit per key, and reports whether it differs from the old
// limit.
func (m *Machine) changeKeyRate(q *queueState, r tokenRate) bool {
	if r == q.keyRate {
		return false
	}
	q.keyRate = r
	if !m.atLevel(feature.KeyHolds) {
		m.editQueue(q).keyHold = HandlerHold{}
	}
	m.limitKeyBuckets(q)
	return true
}

// limitKeyBuckets leaves the bucket of each key at worst empty, however much debt it had, unless the key
// is held. Without a rate limit per key, it drops the buckets of all other keys.
func (m *Machine) limitKeyBuckets(q *queueState) {
	for _, key := range q.keysWithBuckets() {
		b := q.keyBucket(key)
		b.fullAt = min(b.fullAt, m.emptyBucketFullAt(q.keyRate))
		if b.heldUntil > m.now {
			b.fullAt = max(b.fullAt, base.AddTime(b.heldUntil, q.keyRate.burstWindow))
		}
		m.setKeyBucket(q, key, b)
	}
}

func encodeKeyBuckets(buckets ordered.Map[string, keyBucket]) (out []*fsmpb.KeyTimeRecord) {
	if buckets != nil {
		for key, b := range buckets.Scan {
			out = append(out, &fsmpb.KeyTimeRecord{Key: key, At: b.fullAt, HeldUntil: b.heldUntil})
		}
	}
	return out
}

// loadKeyBuckets restores the token buckets of a queue's keys from a snapshot.
func (m *Machine) loadKeyBuckets(q *queueState, records []*fsmpb.KeyTimeRecord) error {
	if len(records) > 0 {
		q.rec.bucketByKey = ordered.NewMap[string, keyBucket]()
	}
	for i, r := range records {
		if (i > 0 && records[i-1].Key >= r.Key) || r.Key == "" || (q.keyRate.timePerToken == 0 && !m.atLevel(feature.Holds)) {
			return base.ErrInconsistent
		}
		m.addKeyBucket(q, r.Key, keyBucket{r.At, r.HeldUntil})
	}
	return nil
}
