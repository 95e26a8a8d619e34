package fsm

import (
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
)

// The rate limit per key is one token bucket for each concurrency key, as queue_rate.go describes.
// A key without a token is shut like one at its limit of running tasks. It opens with the first
// entry whose time is late enough; when tasks wait for that, a tick makes sure that there is one.

// keyTime is when something happens to a concurrency key.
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

// keyOpensAt returns since when a key has a token, or when it gets one.
func (q *queueState) keyOpensAt(key string) int64 {
	if q.keyRate.every == 0 || key == "" || q.rec.spent == nil {
		return 0
	}
	at, _ := q.rec.spent.Get(key)
	return at - q.keyRate.ahead
}

// takeKeyToken takes a token for a start from the bucket of the task's key.
func (m *Machine) takeKeyToken(q *queueState, t *Task) {
	key := t.ConcurrencyKey()
	if q.keyRate.every == 0 || key == "" {
		return
	}
	rec := m.editQueue(q)
	if rec.spent == nil {
		rec.spent = ordered.NewMap[string, int64]()
	}
	at, _ := rec.spent.Get(key)
	m.setSpent(q, key, base.AddTime(max(at, m.now), q.keyRate.every))
}

// setSpent changes when the tokens that a key has taken are earned. From then on, or with 0, it is
// as if the key had never started anything.
func (m *Machine) setSpent(q *queueState, key string, at int64) {
	spent, name := m.editQueue(q).spent, q.rec.name
	if old, had := spent.Delete(key); had {
		m.sum -= q.spentHash(key, old)
		m.fullKeys.Delete(keyTime{old, name, key})
	}
	if at > m.now {
		m.noteSpent(q, key, at)
	}
}

func (m *Machine) noteSpent(q *queueState, key string, at int64) {
	q.rec.spent.Set(key, at)
	m.sum += q.spentHash(key, at)
	m.fullKeys.Set(keyTime{at, q.rec.name, key})
}

func (q *queueState) spentHash(key string, at int64) base.Hash {
	return base.Hash(2).Text(q.rec.name).Text(key).Word(uint64(at))
}

// setKeyDue updates when a key opens for which tasks wait.
func (m *Machine) setKeyDue(q *queueState, k *concurrencyKey, at int64) {
	if at == k.opensAt {
		return
	}
	if k.opensAt != 0 {
		m.dryKeys.Delete(keyTime{k.opensAt, q.rec.name, k.name})
		q.dry--
	}
	if at != 0 {
		m.dryKeys.Set(keyTime{at, q.rec.name, k.name})
		q.dry++
	}
	k.opensAt = at
}

// maxForgotten is how many keys with full buckets an entry forgets. It changes nothing else: after an
// hour without entries there may be any number of them.
const maxForgotten = 1 << 10

// openKeys opens the keys that have a token again, and forgets those whose buckets are full.
func (m *Machine) openKeys() {
	last := ""
	for {
		it, some := m.dryKeys.Min()
		if !some || it.at > m.now {
			break
		}
		q := m.queueStates[it.queue]
		q.updateKey(q.keys[it.key])
		if it.queue != last {
			m.emit(Event{Kind: QueueOpened, Name: it.queue})
		}
		last = it.queue
	}
	for range maxForgotten {
		it, some := m.fullKeys.Min()
		if !some || it.at > m.now {
			break
		}
		m.setSpent(m.queueStates[it.queue], it.key, 0)
	}
}

// changeKeyRate applies a new limit, and reports whether it is another one. However far ahead the
// old one was, the buckets are at worst empty.
func (m *Machine) changeKeyRate(q *queueState, r rate) bool {
	if r == q.keyRate {
		return false
	}
	q.keyRate = r
	if q.rec.spent == nil {
		return true
	}
	for _, key := range q.rec.spent.Keys() {
		at, _ := q.rec.spent.Get(key)
		if r.every == 0 {
			at = 0
		}
		m.setSpent(q, key, min(at, base.AddTime(base.AddTime(m.now, r.ahead), r.every)))
	}
	return true
}

func recordOfKeyTimes(times ordered.Map[string, int64]) (out []*fsmpb.KeyTimeRecord) {
	if times != nil {
		times.Scan(func(key string, at int64) bool {
			out = append(out, &fsmpb.KeyTimeRecord{Key: key, At: at})
			return true
		})
	}
	return out
}

// loadSpent sets which tokens keys have taken, from a snapshot.
func (m *Machine) loadSpent(q *queueState, records []*fsmpb.KeyTimeRecord) error {
	if len(records) > 0 {
		q.rec.spent = ordered.NewMap[string, int64]()
	}
	for i, r := range records {
		if i > 0 && records[i-1].Key >= r.Key || r.Key == "" || q.keyRate.every == 0 {
			return base.ErrInconsistent
		}
		m.noteSpent(q, r.Key, r.At)
	}
	return nil
}
