package fsm

import (
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
)

// The rate limit per key has one token bucket for each concurrency key, of the kind that
// queue_rate.go describes. A key without a token is blocked like a key at its concurrency limit.
// The key is unblocked by the first log entry that is applied once its next token is due. If tasks
// are waiting for the key, a tick is scheduled for that time, so that there is such an entry.

// keyTime is an entry in an index of concurrency keys by time.
type keyTime struct {
	at         int64
	queue, key string
}

func (a keyTime) before(b keyTime) bool {
	if a.at != b.at {
		return a.at < b.at
	}
	if a.queue != b.queue {
		return a.queue < b.queue
	}
	return a.key < b.key
}

func newKeyTimes() ordered.Set[keyTime] {
	return ordered.NewSet(keyTime.before)
}

// keyOpensAt returns the time from which a key has a rate token, which may be in the past.
func (q *queueState) keyOpensAt(key string) int64 {
	if q.keyRate.interval == 0 || key == "" || q.rec.keyFullAt == nil {
		return 0
	}
	at, _ := q.rec.keyFullAt.Get(key)
	return at - q.keyRate.burstWindow
}

// takeKeyToken takes a token from the bucket of the task's key, for a start.
func (m *Machine) takeKeyToken(q *queueState, t *Task) {
	key := t.ConcurrencyKey()
	if q.keyRate.interval == 0 || key == "" {
		return
	}
	rec := m.editQueue(q)
	if rec.keyFullAt == nil {
		rec.keyFullAt = ordered.NewMap[string, int64]()
	}
	at, _ := rec.keyFullAt.Get(key)
	m.setKeyFullAt(q, key, base.AddTime(max(at, m.now), q.keyRate.interval))
}

// setKeyFullAt sets the time at which a key's token bucket is full again. If that time is not in
// the future, it drops the bucket, because a full bucket is the same as none.
func (m *Machine) setKeyFullAt(q *queueState, key string, at int64) {
	fullAt, name := m.editQueue(q).keyFullAt, q.rec.name
	if old, had := fullAt.Delete(key); had {
		m.hashSum -= q.keyBucketHash(key, old)
		m.refillingKeys.Delete(keyTime{old, name, key})
	}
	if at > m.now {
		m.addKeyFullAt(q, key, at)
	}
}

func (m *Machine) addKeyFullAt(q *queueState, key string, at int64) {
	q.rec.keyFullAt.Set(key, at)
	m.hashSum += q.keyBucketHash(key, at)
	m.refillingKeys.Set(keyTime{at, q.rec.name, key})
}

func (q *queueState) keyBucketHash(key string, at int64) base.Hash {
	return base.Hash(2).Text(q.rec.name).Text(key).Word(uint64(at))
}

// setKeyOpensAt sets the time at which a throttled key with waiting tasks gets a token. 0 removes
// the key from Machine.throttledKeys.
func (m *Machine) setKeyOpensAt(q *queueState, k *concurrencyKey, at int64) {
	if at == k.opensAt {
		return
	}
	if k.opensAt != 0 {
		m.throttledKeys.Delete(keyTime{k.opensAt, q.rec.name, k.name})
		q.throttledKeyCount--
	}
	if at != 0 {
		m.throttledKeys.Set(keyTime{at, q.rec.name, k.name})
		q.throttledKeyCount++
	}
	k.opensAt = at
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
		q.updateKey(q.keys[it.key])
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
		m.setKeyFullAt(m.queueStates[it.queue], it.key, 0)
	}
}

// changeKeyRate applies a new rate limit per key, and reports whether it differs from the old
// limit. However much debt a key had under the old limit, its bucket is at worst empty afterwards.
func (m *Machine) changeKeyRate(q *queueState, r tokenRate) bool {
	if r == q.keyRate {
		return false
	}
	q.keyRate = r
	if q.rec.keyFullAt == nil {
		return true
	}
	for _, key := range q.rec.keyFullAt.Keys() {
		at, _ := q.rec.keyFullAt.Get(key)
		if r.interval == 0 {
			at = 0
		}
		m.setKeyFullAt(q, key, min(at, base.AddTime(base.AddTime(m.now, r.burstWindow), r.interval)))
	}
	return true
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
		q.rec.keyFullAt = ordered.NewMap[string, int64]()
	}
	for i, r := range records {
		if (i > 0 && records[i-1].Key >= r.Key) || r.Key == "" || q.keyRate.interval == 0 {
			return base.ErrInconsistent
		}
		m.addKeyFullAt(q, r.Key, r.At)
	}
	return nil
}
