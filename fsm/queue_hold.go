package fsm

import "github.com/taskraft/taskraft/fsm/internal/base"

// A handler that snoozes its task can also hold the task's queue or concurrency key, for example
// because a provider has responded with 429. For dispatch, a hold is a rate limit whose next token
// comes late. It therefore uses the timer of queue_rate.go, and the token buckets of
// queue_keyrate.go.

// MaxHold limits the damage of a wrong Retry-After header. The snoozed task itself waits for as long
// as its handler has asked.
const MaxHold = 3600 * Second

// QueueHold describes the latest hold of a queue. The zero value means that there has been none.
type QueueHold struct {
	// Since is the start of a series of holds, each of which was longer than the break before it.
	// The queue has thus been held for most of the time since then. This reveals a task that starves
	// its queue with many short holds.
	Since int64
	Until int64
	Task  uint64 // the task whose handler has set Until
}

// holdOtherTasks keeps the tasks of t's queue or concurrency key from starting for the duration d.
// It never shortens an earlier hold.
func (m *Machine) holdOtherTasks(q *queueState, t *Task, scope HoldScope, d int64) {
	// No limit of a queue applies to the targets of broadcasts, so they cannot set one either.
	if d <= 0 || t.Target() != nil {
		return
	}
	until := base.AddTime(m.now, min(d, MaxHold))
	switch scope {
	case HoldQueue:
		m.holdQueue(q, t.ID, until)
	case HoldKey:
		m.holdKey(q, t.ConcurrencyKey(), until)
	}
}

func (m *Machine) holdQueue(q *queueState, task uint64, until int64) {
	previous := q.rec.hold
	if until <= previous.Until {
		return
	}
	hold := QueueHold{Since: m.now, Until: until, Task: task}
	if previous.Until != 0 && m.now-previous.Until < until-m.now {
		hold.Since = previous.Since
	}
	m.editQueue(q).hold = hold
	m.updateRateTokenDue(q)
}

// holdKey empties the key's token bucket so far that its next token arrives at the given time.
func (m *Machine) holdKey(q *queueState, key string, until int64) {
	if key == "" || until <= q.keyRateTokenAvailableAt(key) {
		return
	}
	m.setKeyTokenBucketFullAt(q, key, base.AddTime(until, q.keyRate.burstWindow))
	if k := q.keys[key]; k != nil {
		q.enforceKeyLimits(k)
	}
}

// isHeldByHandler reports whether a handler's hold keeps the queue's tasks from starting now.
func (m *Machine) isHeldByHandler(q *queueState) bool { return q.rec.hold.Until > m.now }

// isKeyHeldByHandler reports whether a key's next token is later than its rate limit can explain.
func (m *Machine) isKeyHeldByHandler(q *queueState, key string) bool {
	return q.keyRateTokenAvailableAt(key) > base.AddTime(m.now, q.keyRate.timePerToken)
}

// endHolds ends the holds of a queue and of its keys. The snoozed tasks keep their start times.
func (m *Machine) endHolds(q *queueState) {
	if q.rec.hold != (QueueHold{}) {
		m.editQueue(q).hold = QueueHold{}
		m.updateRateTokenDue(q)
	}
	if q.rec.tokenBucketFullAtByKey == nil {
		return
	}
	for _, key := range q.rec.tokenBucketFullAtByKey.Keys() {
		if !m.isKeyHeldByHandler(q, key) {
			continue
		}
		m.setKeyTokenBucketFullAt(q, key, m.emptyBucketFullAt(q.keyRate))
		if k := q.keys[key]; k != nil {
			q.enforceKeyLimits(k)
		}
	}
}
