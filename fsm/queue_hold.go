package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// A handler that snoozes its task can also hold the task's queue or concurrency key, for example
// because a provider has responded with 429. For dispatch, a hold is a rate limit whose next token
// comes late. It therefore uses the timer of queue_rate.go, and the token buckets of
// queue_keyrate.go.

// MaxHold limits the damage of a wrong Retry-After header. The snoozed task itself waits for as long
// as its handler has asked.
const MaxHold = 3600 * Second

// maxBreakInSeries is the time within which a hold must follow another to continue its series.
const maxBreakInSeries = Minute

// HandlerHold describes a series of holds of a queue or a concurrency key. A long series reveals a
// task that starves others with many short holds. The zero value means that there has been no hold.
type HandlerHold struct {
	Key   string // "" for a hold of the whole queue
	Since int64  // the start of the first hold
	Until int64  // the end of the last hold
	Task  uint64 // the task whose handler has set Until
}

// followedBy returns the series to keep after a new hold. A queue keeps only one series for all its
// keys, so the hold of another key replaces an unfinished series only if it is longer.
func (series HandlerHold) followedBy(hold HandlerHold) HandlerHold {
	switch {
	case series.Until == 0 || hold.Since-series.Until >= maxBreakInSeries:
		return hold
	case hold.Key == series.Key && hold.Until > series.Until:
		hold.Since = series.Since
		return hold
	case hold.Key != series.Key && hold.Until-hold.Since > series.Until-series.Since:
		return hold
	}
	return series
}

// holdOtherTasks keeps the tasks of t's queue or concurrency key from starting for the duration d.
// It never shortens an earlier hold.
func (m *Machine) holdOtherTasks(q *queueState, t *Task, scope HoldScope, d int64) {
	// No limit of a queue applies to the targets of broadcasts, so they cannot set one either.
	if d <= 0 || t.Target() != nil {
		return
	}
	// Nothing tells which tasks share a provider's limit with a task that has no key.
	if scope == HoldKey && t.ConcurrencyKey() == "" && m.atLevel(feature.KeylessHolds) {
		scope = HoldQueue
	}
	hold := HandlerHold{Since: m.now, Until: base.AddTime(m.now, min(d, MaxHold)), Task: t.ID}
	switch {
	case scope == HoldQueue:
		m.editQueue(q).hold = q.rec.hold.followedBy(hold)
		m.updateRateTokenDue(q)
	case scope == HoldKey && t.ConcurrencyKey() != "":
		hold.Key = t.ConcurrencyKey()
		m.editQueue(q).keyHold = q.rec.keyHold.followedBy(hold)
		m.holdKey(q, hold.Key, hold.Until)
	}
}

// holdKey records a key's hold, and empties its token bucket so far that no token arrives before then.
func (m *Machine) holdKey(q *queueState, key string, until int64) {
	b := q.keyBucket(key)
	b.fullAt = max(b.fullAt, base.AddTime(until, q.keyRate.burstWindow))
	if m.atLevel(feature.KeyHolds) {
		b.heldUntil = max(b.heldUntil, until)
	}
	m.setKeyBucket(q, key, b)
	if k := q.keys[key]; k != nil {
		q.enforceKeyLimits(k)
	}
}

// isHeldByHandler reports whether a handler's hold keeps the queue's tasks from starting now.
func (m *Machine) isHeldByHandler(q *queueState) bool { return q.rec.hold.Until > m.now }

// isKeyHeldByHandler reports whether a handler's hold keeps a key's tasks from starting now.
func (m *Machine) isKeyHeldByHandler(q *queueState, key string) bool {
	if !m.atLevel(feature.KeyHolds) {
		return m.isKeyBucketOverdrawn(q, key)
	}
	return q.keyBucket(key).heldUntil > m.now
}

// isKeyBucketOverdrawn reports whether a key's next token is later than its rate limit can explain.
// Below feature level 8, that is the only trace of a hold.
func (m *Machine) isKeyBucketOverdrawn(q *queueState, key string) bool {
	return q.keyRateTokenAvailableAt(key) > base.AddTime(m.now, q.keyRate.timePerToken)
}

// recordKeyHolds stores the holds that are in force at the upgrade to feature level 8.
func (m *Machine) recordKeyHolds() {
	for _, name := range m.queues.Keys() {
		q := m.queueStates[name]
		for _, key := range q.keysWithBuckets() {
			if m.isKeyBucketOverdrawn(q, key) {
				m.holdKey(q, key, q.keyRateTokenAvailableAt(key))
			}
		}
	}
}

// currentHold returns the series of a queue if it is held now, or else that of a held key, or the zero value.
func (m *Machine) currentHold(q *queueState) HandlerHold {
	switch {
	case m.isHeldByHandler(q):
		return q.rec.hold
	case q.rec.keyHold.Until > m.now:
		return q.rec.keyHold
	}
	return HandlerHold{}
}

// endHolds ends the holds of a queue and of its keys. The snoozed tasks keep their start times.
func (m *Machine) endHolds(q *queueState) {
	if q.rec.hold.Until != 0 || q.rec.keyHold.Until != 0 {
		rec := m.editQueue(q)
		rec.hold, rec.keyHold = HandlerHold{}, HandlerHold{}
		m.updateRateTokenDue(q)
	}
	for _, key := range q.keysWithBuckets() {
		if !m.isKeyHeldByHandler(q, key) {
			continue
		}
		m.setKeyBucket(q, key, keyBucket{fullAt: min(q.keyBucket(key).fullAt, m.emptyBucketFullAt(q.keyRate))})
		if k := q.keys[key]; k != nil {
			q.enforceKeyLimits(k)
		}
	}
}

func holdToProto(h HandlerHold) *fsmpb.HandlerHoldRecord {
	if h.Until == 0 {
		return nil
	}
	return &fsmpb.HandlerHoldRecord{Key: h.Key, Since: h.Since, Until: h.Until, Task: h.Task}
}

// loadHolds restores the holds of a queue from a snapshot.
func loadHolds(q *queueState, r *fsmpb.QueueRecord) error {
	isValid := true
	load := func(h *fsmpb.HandlerHoldRecord, hasKey bool) HandlerHold {
		isValid = isValid && (h == nil || (h.Since >= 0 && h.Until > h.Since && (h.Key != "") == hasKey))
		return HandlerHold{Key: h.GetKey(), Since: h.GetSince(), Until: h.GetUntil(), Task: h.GetTask()}
	}
	q.rec.hold, q.rec.keyHold = load(r.Hold, false), load(r.KeyHold, true)
	return consistentIf(isValid)
}
