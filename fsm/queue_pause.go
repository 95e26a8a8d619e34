package fsm

import "github.com/taskraft/taskraft/fsm/feature"

// An operator's pause is separate from the holds of handlers (queue_hold.go), so that the end of
// one never ends the other.

// pauseQueue pauses a queue until resumeAt, or until it is resumed if resumeAt is 0. This replaces
// the end of an earlier pause.
func (m *Machine) pauseQueue(q *queueState, resumeAt int64) {
	m.reviewSkippedTimers(q)
	rec := m.editQueue(q)
	rec.isPaused = true
	if m.atLevel(feature.PauseTimes) {
		rec.pausedAt = m.now
	}
	rec.isPausedByRestore = false
	m.setResumeAt(q, max(resumeAt, 0))
}

// resumeQueue ends everything that an operator can end: the queue's pause, the pause of its
// retention after a restore, and the holds of handlers.
func (m *Machine) resumeQueue(q *queueState) {
	m.reviewSkippedTimers(q)
	rec := m.editQueue(q)
	rec.isPaused = false
	rec.isPausedByRestore = false
	rec.retentionPaused = false
	m.setResumeAt(q, 0)
	m.endHolds(q)
}

// endTimedPause is called by a tick when a pause has reached its end. Retention that a restore has
// paused stays paused, because it would delete records that nobody has examined yet.
func (m *Machine) endTimedPause(q *queueState) {
	m.workBudget--
	m.reviewSkippedTimers(q)
	m.editQueue(q).isPaused = q.rec.isPausedByRestore
	m.setResumeAt(q, 0)
	m.updateIdle(q)
	m.emit(Event{Kind: QueueChanged, Name: q.rec.name})
}

func (m *Machine) setResumeAt(q *queueState, at int64) {
	if at != q.rec.resumeAt {
		m.setNamedDeadline(dueQueueResume, q.rec.name, q.rec.resumeAt, at)
		m.editQueue(q).resumeAt = at
	}
}
