package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// A restore can pause the whole cluster, because it would repeat the work that has finished since the
// backup. From feature level 8 on it marks the pauses that it adds, so that one command can end them.
// An operator's pause or resumption of a single queue or schedule clears its mark.

// pauseAll pauses every queue and every schedule. It also pauses each queue's retention, which
// removes finished tasks.
func (m *Machine) pauseAll() {
	marks := m.atLevel(feature.RestorePauses)
	for _, name := range m.queues.Keys() {
		q := m.queueStates[name]
		if q.rec.deleting {
			continue
		}
		pause := &fsmpb.SetQueue{Queue: name, Paused: new(true)}
		if marks {
			pause.ResumeAt = q.rec.resumeAt
		}
		hasLastingPause := q.rec.isPaused && q.rec.resumeAt == 0 && !q.rec.isPausedByRestore
		m.setQueue(pause)
		m.editQueue(q).isPausedByRestore = marks && !hasLastingPause
		m.pauseRetention(q)
	}
	for _, old := range m.schedules.records.Values() {
		if !old.Paused {
			s := *old
			s.Paused = true
			s.PausedByRestore = marks
			m.putScheduleAndResetFireTimes(old, &s)
		}
	}
}

// awaitsResumption reports whether a restore has paused the cluster, and no queue has been resumed since.
func (m *Machine) awaitsResumption() (isPausedByRestore bool) {
	for _, q := range m.queueStates { // order-free: the result is a property of the whole set
		if !q.rec.isPaused && !q.rec.deleting {
			return false
		}
		isPausedByRestore = isPausedByRestore || q.rec.isPausedByRestore
	}
	return isPausedByRestore
}

// resumeRestored applies a ResumeRestored command. Result.IDs holds how many queues and how many
// schedules it has resumed.
func (m *Machine) resumeRestored() Result {
	var queues, schedules uint64
	for _, name := range m.queues.Keys() {
		q := m.queueStates[name]
		if !q.rec.isPausedByRestore && !q.rec.retentionPaused {
			continue
		}
		m.reviewSkippedTimers(q)
		rec := m.editQueue(q)
		if rec.isPausedByRestore && rec.resumeAt == 0 { // otherwise a timed pause of the backup has yet to end
			rec.isPaused = false
			queues++
		}
		rec.isPausedByRestore = false
		rec.retentionPaused = false
		m.retention.indexQueue(q)
		m.updateIdle(q)
		m.emit(Event{Kind: QueueChanged, Name: name})
	}
	for _, s := range m.schedules.records.Values() {
		if s.PausedByRestore {
			m.pauseSchedule(&fsmpb.PauseSchedule{Schedule: s.Name})
			schedules++
		}
	}
	return Result{Outcome: Accepted, IDs: []uint64{queues, schedules}}
}
