package model

import (
	"maps"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// From feature level 7 on, a snooze can hold its task's queue or concurrency key, and a pause can
// have an end (docs/reference/holds.md).

const (
	holdQueue, holdKey = 1, 2 // the values of Failure.hold
	maxHold            = hour
)

// Hold is a handler's hold of a queue or a concurrency key.
type Hold struct {
	Key   string
	Since int64 // the start of the series that the hold belongs to
	Until int64
	Task  uint64 // the task whose snooze has set Until
}

// QueueStops describes the pause and the holds that are in force in a queue.
type QueueStops struct {
	Paused    bool
	PausedAt  int64 // the time of the last pause; 0: none
	ResumeAt  int64 // the end of the pause; 0: none
	Hold      Hold
	ShownHold Hold // Hold, or else the hold of the key that the queue reports
	// KeyHolds has the end of the hold of each held concurrency key.
	KeyHolds map[string]int64
}

// QueueStops returns the pause and the holds of a queue, which must exist.
func (m *Machine) QueueStops(name string) QueueStops {
	q := m.queues[name]
	stops := QueueStops{Paused: q.paused, PausedAt: q.pausedAt, ResumeAt: q.resumeAt, KeyHolds: maps.Clone(q.keyHolds)}
	maps.DeleteFunc(stops.KeyHolds, func(key string, _ int64) bool { return !m.isKeyHeld(q, key) })
	if m.isQueueHeld(q) {
		stops.Hold, stops.ShownHold = q.hold, q.hold
	} else if q.reportedKeyHold.Until > m.now {
		stops.ShownHold = q.reportedKeyHold
	}
	return stops
}

func (m *Machine) isQueueHeld(q *queue) bool { return q.hold.Until > m.now }

func (m *Machine) isKeyHeld(q *queue, key string) bool { return q.keyHolds[key] > m.now }

// showsKeyHold reports whether the state machine knows a key as held. Below feature level 8, it does so
// only while the hold exceeds one interval of the rate limit per key.
func (m *Machine) showsKeyHold(q *queue, key string) bool {
	left := q.keyHolds[key] - m.now
	if rate := q.settings.GetRatePerKey(); rate != nil && m.level < 8 {
		left -= tokenInterval(rate)
	}
	return left > 0
}

// reportKeyHold decides which key's series of holds a queue reports, after a task has held its key.
func (m *Machine) reportKeyHold(q *queue, t *Task, until int64) {
	h := &q.reportedKeyHold
	sameKey, seriesOver := h.Key == t.Key, m.now >= h.Until+minute
	if seriesOver || (!sameKey && until-m.now > h.Until-h.Since) {
		*h = Hold{Key: t.Key, Since: m.now, Until: until, Task: t.ID}
	} else if sameKey && until > h.Until {
		h.Until, h.Task = until, t.ID
	}
}

// holdForSnooze starts or lengthens the hold that a task's snooze asks for.
func (m *Machine) holdForSnooze(t *Task, f *fsmpb.Failure) {
	q, length := m.queues[t.Queue], min(f.GetRetryAfter(), maxHold)
	until := m.now + length
	holdsQueue := f.GetHold() == holdQueue || (f.GetHold() == holdKey && t.Key == "" && m.level >= 8)
	switch {
	case t.Of != 0 || length <= 0:
	case holdsQueue && until > q.hold.Until:
		if m.now >= q.hold.Until+minute {
			q.hold.Since = m.now
		}
		q.hold.Until, q.hold.Task = until, t.ID
	case f.GetHold() == holdKey && t.Key != "":
		m.reportKeyHold(q, t, until)
		q.keyHolds[t.Key] = max(q.keyHolds[t.Key], until)
		if rate := q.settings.GetRatePerKey(); rate != nil {
			q.keyRateTimes[t.Key] = max(q.keyRateTimes[t.Key], until-tokenInterval(rate))
		}
	}
}

// changeKeyRate runs just before a queue gets a rate limit per key, which may be nil. Below feature level
// 8, a different limit ends the holds of all keys. Each token bucket is then full at the same time as before, but
// is at worst empty.
func (m *Machine) changeKeyRate(q *queue, rate *fsmpb.RateLimit) {
	old := q.settings.GetRatePerKey()
	if refillTime(rate) == refillTime(old) && rate.GetBurst() == old.GetBurst() {
		return
	}
	fullAt := maps.Clone(q.keyHolds)
	for key, at := range q.keyRateTimes {
		fullAt[key] = max(fullAt[key], at+refillTime(old))
	}
	if m.level < 8 {
		q.reportedKeyHold = Hold{}
		clear(q.keyHolds)
	}
	clear(q.keyRateTimes)
	if rate == nil {
		return
	}
	for key, at := range fullAt {
		q.keyRateTimes[key] = min(at-refillTime(rate), m.now)
		if m.isKeyHeld(q, key) {
			q.keyRateTimes[key] = max(q.keyRateTimes[key], q.keyHolds[key]-tokenInterval(rate))
		}
	}
}

// recordKeyHolds runs just before the upgrade to feature level 8, which keeps the holds that show.
func (m *Machine) recordKeyHolds() {
	for _, q := range m.queues {
		maps.DeleteFunc(q.keyHolds, func(key string, _ int64) bool { return !m.showsKeyHold(q, key) })
	}
}

// refillTime returns the time in which an empty token bucket becomes full, or 0 if rate is nil.
func refillTime(rate *fsmpb.RateLimit) int64 {
	if rate == nil {
		return 0
	}
	return tokenInterval(rate) * int64(rate.GetBurst())
}

// setPaused pauses a queue until resumeAt, which is 0 for a pause without an end, or resumes it.
// Resuming also ends the queue's holds, and leaves the held keys with empty token buckets.
func (m *Machine) setPaused(q *queue, paused bool, resumeAt int64) {
	if paused {
		q.paused, q.resumeAt = true, resumeAt
		if m.level >= 8 {
			q.pausedAt = m.now
		}
		return
	}
	q.paused, q.resumeAt = false, 0
	q.hold, q.reportedKeyHold = Hold{}, Hold{}
	clear(q.keyHolds)
	for key, at := range q.keyRateTimes {
		q.keyRateTimes[key] = min(at, m.now)
	}
}

// endDuePauses resumes the queues whose pauses have reached their end. Their holds continue.
func (m *Machine) endDuePauses() {
	for _, q := range m.queues {
		if q.resumeAt != 0 && q.resumeAt <= m.now {
			q.paused, q.resumeAt = false, 0
		}
	}
}
