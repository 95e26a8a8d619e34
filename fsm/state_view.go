package fsm

import (
	"iter"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Position returns the index and term of the last applied entry, and the state machine's time.
func (m *Machine) Position() (index, term uint64, now int64) { return m.index, m.term, m.now }

// SetApplied advances the position past a Raft entry that holds no commands, such as a
// configuration change or a no-op.
func (m *Machine) SetApplied(index, term uint64) { m.index, m.term = index, term }

// FeatureLevel returns the state's feature level. A leader must not propose anything that needs a
// higher level.
func (m *Machine) FeatureLevel() uint16 { return m.level }

// atLevel reports whether the state has reached a feature level. Every rule that changes at a level
// must check it, so that logs of earlier levels still produce the same state.
func (m *Machine) atLevel(n uint16) bool { return m.level >= n }

// Task returns the task with the given id, or nil. The caller must not modify it. known reports
// whether the id was ever issued. If t is nil and known is true, the task has been removed, such as
// by retention.
func (m *Machine) Task(id uint64) (t *Task, known bool) {
	t, ok := m.tasks.Get(id)
	if !ok && m.batches.batchesWithWork.Len() > 0 {
		t = m.previewDeferredTask(id)
	}
	return t, m.wasIssued(id)
}

// taskMetadata returns a task, possibly without its payload, or nil. Unlike packed.Store.Head, it
// also finds the tasks of committed batches whose records have not been created yet.
func (m *Machine) taskMetadata(id uint64) *Task {
	if t := m.tasks.Head(id); t != nil {
		return t
	}
	return m.previewDeferredTask(id)
}

// IsReady reports whether a task is ready to start. Unlike Task, it reads nothing from disk.
func (m *Machine) IsReady(id uint64) bool { return m.searchIndex.InState(Ready).Has(id) }

// TasksBefore yields the tasks whose id is less than before, newest first. If before is 0, it
// starts at the newest task.
func (m *Machine) TasksBefore(before uint64) iter.Seq[*Task] {
	return func(yield func(*Task) bool) {
		if m.batches.batchesWithWork.Len() == 0 {
			m.tasks.Descend(before-1, func(_ uint64, t *Task) bool { return yield(t) })
			return
		}
		at, more := before-1, true
		// The tasks of a committed batch have no records until ticks create them. yieldDeferred
		// yields such tasks with down < ID ≤ at, newest first.
		yieldDeferred := func(down uint64) {
			for id := m.batches.lastDeferredUpTo(at); id > down && more; id = m.batches.lastDeferredUpTo(id - 1) {
				more = yield(m.previewDeferredTask(id))
			}
		}
		m.tasks.Descend(at, func(id uint64, t *Task) bool {
			yieldDeferred(id)
			if more {
				more = yield(t)
			}
			at = id - 1
			return more
		})
		if more {
			yieldDeferred(0)
		}
	}
}

// Session returns a session by id, or nil.
func (m *Machine) Session(id uint64) *Session {
	if s := m.sessions.statesByID[id]; s != nil {
		return s.publicCopy()
	}
	return nil
}

// SessionOf returns the session of a worker, or nil. A session that has closed or expired does not
// count, even while its tasks are still being returned.
func (m *Machine) SessionOf(worker string) *Session {
	if w := m.sessions.workerStates[worker]; w != nil && w.session != nil && w.session.rec.Ending == CauseNone {
		return w.session.publicCopy()
	}
	return nil
}

// Sessions yields all sessions by id.
func (m *Machine) Sessions() iter.Seq[*Session] {
	return func(yield func(*Session) bool) {
		m.sessions.records.Scan(func(id uint64, _ *sessionRecord) bool { return yield(m.sessions.statesByID[id].publicCopy()) })
	}
}

// Worker returns the state of a worker, or nil if it is unknown.
func (m *Machine) Worker(name string) *Worker {
	if w := m.sessions.workerStates[name]; w != nil {
		return w.publicCopy()
	}
	return nil
}

// WorkersAfter yields the workers whose name sorts after the given one, in name order.
func (m *Machine) WorkersAfter(after string) iter.Seq[*Worker] {
	return func(yield func(*Worker) bool) {
		m.sessions.workerRecords.Ascend(after, func(name string, _ *workerRecord) bool {
			return name == after || yield(m.sessions.workerStates[name].publicCopy())
		})
	}
}

// ClearingSessions yields the ids of the sessions that are deliberately given no new tasks. Such a
// session is either emptying so that a task can run alone on it, or freeing resources until a large
// task fits.
func (m *Machine) ClearingSessions() iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		more := true
		each := func(id uint64, _ *sessionState) bool {
			more = yield(id)
			return more
		}
		m.sessions.sessionsClearingForSoloTask.Scan(each)
		if more {
			m.sessions.sessionsReservingResources.Scan(each)
		}
	}
}

// HasUnlisted reports whether the session runs an attempt that its worker does not know about.
// listed holds the fencing tokens that the worker has reported. A poll with that list receives the
// missing attempt again.
func (m *Machine) HasUnlisted(session uint64, listed []uint64) bool {
	s := m.sessions.statesByID[session]
	return s != nil && s.taskIDByFence.Len() > 0 && len(m.undeliveredAttempts(s, listed, 1)) > 0
}

// HeldTasks yields the Running and Stopping tasks of a session, in fence order.
func (m *Machine) HeldTasks(session uint64) iter.Seq[*Task] {
	return func(yield func(*Task) bool) {
		s := m.sessions.statesByID[session]
		if s == nil {
			return
		}
		for _, id := range s.taskIDByFence.All() {
			if t, _ := m.tasks.Get(id); !yield(t) {
				return
			}
		}
	}
}

// Queue returns a queue's settings and counters, or nil.
func (m *Machine) Queue(name string) *Queue {
	if q := m.queueStates[name]; q != nil {
		return m.viewQueue(q)
	}
	return nil
}

// QueuesAfter yields the queues whose name sorts after the given one, in name order.
func (m *Machine) QueuesAfter(after string) iter.Seq[*Queue] {
	return func(yield func(*Queue) bool) {
		m.queues.Ascend(after, func(name string, _ *queueRecord) bool {
			return name == after || yield(m.viewQueue(m.queueStates[name]))
		})
	}
}

// QueueLoads yields the load of every queue, in an order that differs between calls.
func (m *Machine) QueueLoads() iter.Seq[QueueLoad] {
	return func(yield func(QueueLoad) bool) {
		for _, q := range m.queueStates { // order-free: only readers call it, and they do not rely on the order
			if !yield(m.queueLoad(q)) {
				return
			}
		}
	}
}

// Batch returns a batch's progress, or nil.
func (m *Machine) Batch(id uint64) *Batch {
	if b := m.batches.states[id]; b != nil {
		return b.toBatch()
	}
	return nil
}

// BatchesBefore yields the batches whose id is less than before, newest first. If before is 0, it
// starts at the newest batch.
func (m *Machine) BatchesBefore(before uint64) iter.Seq[*Batch] {
	return func(yield func(*Batch) bool) {
		m.batches.records.Descend(before-1, func(id uint64, _ *batchRecord) bool { return yield(m.batches.states[id].toBatch()) })
	}
}

// PendingParents returns the number of parents that a task still waits for.
func (m *Machine) PendingParents(id uint64) int { return m.dependencies.pendingParentCountByTask[id] }

// AwaitedBy yields the tasks that wait for the given task to finish, oldest first.
func (m *Machine) AwaitedBy(id uint64) iter.Seq[*Task] {
	return func(yield func(*Task) bool) {
		for _, child := range m.dependencies.dependentsByUnfinishedParent[id] {
			if t := m.waitingTask(child); t != nil && !yield(t) {
				return
			}
		}
	}
}

// Members yields the member records by name.
func (m *Machine) Members() iter.Seq[*fsmpb.SetMember] {
	return func(yield func(*fsmpb.SetMember) bool) {
		m.members.Scan(func(_ string, c *fsmpb.SetMember) bool { return yield(c) })
	}
}

// Counts returns the numbers of tasks, sessions and queues. The tasks include the deferred tasks of
// batches.
func (m *Machine) Counts() (tasks, sessions, queues int) {
	deferred := uint64(0)
	m.batches.batchesWithWork.Scan(func(_ uint64, b *batchState) bool {
		deferred += b.rec.taskCount - b.rec.createdCount
		return true
	})
	return m.tasks.Len() + int(deferred), m.sessions.records.Len(), m.queues.Len()
}

// RequestIDs returns the number of stored request ids.
func (m *Machine) RequestIDs() int { return m.requests.Len() }

// Schedule returns a schedule, or nil. The caller must not modify it.
func (m *Machine) Schedule(name string) *Schedule {
	s, _ := m.schedules.records.Get(name)
	return s
}

// SchedulesAfter yields the schedules whose name sorts after the given one, in name order.
func (m *Machine) SchedulesAfter(after string) iter.Seq[*Schedule] {
	return func(yield func(*Schedule) bool) {
		m.schedules.records.Ascend(after, func(name string, s *Schedule) bool { return name == after || yield(s) })
	}
}

// SchedulesByTime yields each schedule that is not paused with the time at which the leader must
// process it, earliest first. A schedule whose next fire time has not been computed yet is due
// immediately.
func (m *Machine) SchedulesByTime() iter.Seq2[int64, *Schedule] {
	return func(yield func(int64, *Schedule) bool) {
		m.schedules.byLeaderDueTime.Scan(func(it namedDeadline) bool { return yield(it.at, m.Schedule(it.name)) })
	}
}
