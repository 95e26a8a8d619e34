package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// The indexes are derived from the records. Machine.put and Machine.removeFinishedTask update them
// whenever a task is stored or removed. Restore rebuilds them with the same code, and tests compare
// them with a recount.

// put stores t in place of old, which is nil for a new task, and updates the hash and the indexes.
// It is the usual way to change a task, and is charged to the work budget of the log entry. A
// caller that changes a finished task must also call trimOverLimits or retention.indexQueue for the
// queue.
func (m *Machine) put(q *queueState, old, t *Task) {
	m.tasks.Set(t.ID, t)
	m.afterTaskChange(q, old, t)
}

// afterTaskChange updates the log entry's work budget, the hash and the indexes after t has
// replaced old in the task store.
func (m *Machine) afterTaskChange(q *queueState, old, t *Task) {
	m.workBudget--
	if old != nil && old.Fence == 0 && t.Fence == 0 { // The size of the old task is charged to the work budget, because the task may have been read from disk. A task with a fencing token is exempt, because it is in memory anyway.
		m.spendBudgetForPayload(old)
		// Reading the workflow history is charged only if the task's state changes. When a signal
		// or a child's result arrives without changing the state, the history is usually in memory.
		if old.State != t.State {
			m.spendBudgetForHistory(old)
		}
	}
	m.updateTaskHashSum(old, t)
	m.reindex(q, old, t)
	if len(m.blobs.byAttempt) > 0 && old != nil && old.Fence != t.Fence && !(base.Mutated("S49") && t.State == Ready) {
		m.blobs.releaseUploads(old.Fence)
	}
	if t.Spared {
		m.reconcileAfterSparedAttempt(old, t)
	}
}

// bytesPerTransition converts sizes into units of a log entry's work budget, which is counted in
// task state transitions. This many bytes of payloads and results cost as much as one transition,
// so the whole budget is worth 16 MiB.
const bytesPerTransition = 4 << 10

// Retention can remove a small finished task without reading it from disk. It then uses a stub in
// the task's place, built from a compact summary of the task. Removing the stub must cost the same
// work budget as removing the full task. This compile-time assertion therefore checks that every
// task with a summary is too small to be charged for its size.
const _ = uint(bytesPerTransition - record.MaxSummarizedBytes)

// spendBudgetForPayload charges the log entry's work budget for the size of a task's payload and
// result. The task may have been read from disk, and stays in memory until the entry is applied.
func (m *Machine) spendBudgetForPayload(t *Task) {
	// The per-worker tasks (targets) of a broadcast are not charged, because they share one
	// payload.
	if n := (len(t.Payload) + len(t.Result)) / bytesPerTransition; n > 0 && t.Target() == nil {
		m.spendBudget(n)
	}
}

// spendBudgetForHistory charges the log entry's work budget for the size and the number of a task's
// workflow steps and waits.
func (m *Machine) spendBudgetForHistory(t *Task) {
	if s := t.Steps(); s.Len() > 0 && m.atLevel(feature.LongHistories) {
		m.spendBudget(s.Size()/bytesPerTransition + s.Len()/itemsScannedPerBudgetUnit)
	}
}

// putTaskWithNewDefinition is like put for a change of the task's queue, options, payload or
// optional fields (TaskExtras). old and t must both be unfinished. They must have the same attempt
// and parent tasks, and wait for the same timers, signals and child tasks. If the task is in a
// batch, they must also have the same state.
func (m *Machine) putTaskWithNewDefinition(old, t *Task) {
	from, q := m.queueStates[old.Queue], m.queueStates[t.Queue]
	m.workBudget--
	m.spendBudgetForPayload(old)
	m.spendBudgetForHistory(old)
	m.tasks.Set(t.ID, t)
	m.recordHashSum -= old.Hash()
	m.updateTaskHashSum(nil, t)

	from.taskCountByState[old.State]--
	q.taskCountByState[t.State]++
	from.countScheduled(old, -1)
	q.countScheduled(t, 1)
	from.liveBytes -= m.liveBytes(old)
	q.liveBytes += m.liveBytes(t)
	q.countChildTask(t, 1)
	from.countChildTask(old, -1)
	from.unindexReady(old)
	q.indexReady(&record.Absent, t)
	m.dueIndexFor(old).remove(old.NextDeadline(), t.ID)
	m.dueIndexFor(t).add(t.NextDeadline(), t.ID)
	m.searchIndex.Remove(&from.taskIDs, old)
	m.searchIndex.Update(&q.taskIDs, &record.Absent, t)
	m.searchIndex.ChangeLabels(old, t, m.labelTerms)
	m.searchIndex.ChangeRequestID(t.ID, old.RequestID, t.RequestID, m.requestIDTerms)
	m.countFollowUps(from, old, -1)
	m.countFollowUps(q, t, 1)
	m.uniqueKeys.updateHolderIndexes(old, t)
	m.indexBlobs(old, t)
}

// removeFinishedTask removes a finished task from the store, the hash and the indexes.
func (m *Machine) removeFinishedTask(q *queueState, t *Task) {
	m.spendBudgetForPayload(t)
	m.spendBudgetForHistory(t)
	m.tasks.Delete(t.ID)
	m.recordHashSum -= t.Hash()
	q.taskCountByState[t.State]--
	if !t.Extras.IsPlain() {
		m.broadcasts.removeTask(t)
		m.uniqueKeys.removeTask(t)
		m.dependencies.indexCancelledDependent(WasCancelledWithParent(t), false, t)
	}
	m.indexRetained(q, t, &record.Absent)
	if t.State == Dead {
		m.deadLetters.remove(t)
		q.unindexReady(t)
	}
	m.searchIndex.Remove(&q.taskIDs, t)
	m.searchIndex.RemoveLabels(t.ID)
	m.searchIndex.RemoveRequestID(t.ID)
	if !t.Extras.IsPlain() {
		m.countFollowUps(q, t, -1)
		m.countTrimmedInBatch(t)
		m.indexPins(t, &record.Absent)
		m.dependencies.countTasksNeedingSuccess(t, &record.Absent)
		m.onChildDeletedDuringCapacityWait(t)
		m.indexBlobs(t, &record.Absent)
	}
	if t.State != Succeeded {
		m.markParentLost(t.ID)
	}
}

// reindex updates the counters and indexes when t replaces old. old is nil for a new task.
func (m *Machine) reindex(q *queueState, old, t *Task) {
	if old == nil {
		old = &record.Absent
		m.indexTerms(t)
	}
	if old.State != t.State {
		q.taskCountByState[t.State]++
		if old != &record.Absent {
			q.taskCountByState[old.State]--
		}
	}
	q.countScheduled(old, -1)
	q.countScheduled(t, 1)
	q.liveBytes += m.liveBytes(t) - m.liveBytes(old)
	if !t.Extras.IsPlain() {
		m.uniqueKeys.indexTask(old, t)
	}
	if !t.Extras.IsPlain() && (t.Extras.Broadcast != nil || t.Extras.Target != nil) {
		m.queueStates[t.Queue].countBroadcasts(old, t)
		m.broadcasts.indexTask(old, t)
	}
	if t.Target() == nil {
		q.indexReady(old, t)
		if q.limiterByKind != nil {
			m.countAttemptOfKind(q, old, t)
		}
	}
	if oldDue, newDue := old.NextDeadline(), t.NextDeadline(); oldDue != newDue || (old.State == Running) != (t.State == Running) {
		m.dueIndexFor(old).remove(oldDue, t.ID)
		m.dueIndexFor(t).add(newDue, t.ID)
	}
	m.sessions.indexRunningAttempt(old, t)
	if old.Redeemable != t.Redeemable {
		m.sessions.indexLostAttempt(old, t)
	}
	if old.State.Terminal() || t.State.Terminal() {
		m.indexRetained(q, old, t)
	}
	if old.State == Dead || t.State == Dead {
		m.indexDeadTask(old, t)
	}
	m.searchIndex.Update(&q.taskIDs, old, t)
	if !t.Extras.IsPlain() {
		q.countChildTask(t, 1)
		q.countChildTask(old, -1)
		m.countFollowUps(q, old, -1)
		m.countFollowUps(q, t, 1)
		m.updateOptionalFeatureIndexes(old, t)
	}
}

// updateOptionalFeatureIndexes updates the indexes of features that most tasks do not use, such as
// batches, schedules, child tasks and dependencies. Only a task with RareExtras can be in these
// indexes.
func (m *Machine) updateOptionalFeatureIndexes(old, t *Task) {
	if t.Extras.Batch != 0 && old.State != t.State {
		m.batches.indexTask(old, t)
	}
	m.schedules.indexTask(old, t)
	m.childTasks.indexTask(old, t)
	m.admission.indexTask(old, t)
	m.sessions.indexWorkflowWaitingForSession(old, t)
	m.indexPins(old, t)
	m.indexBlobs(old, t)
	m.dependencies.countTasksNeedingSuccess(old, t)
	m.dependencies.indexCancelledDependent(WasCancelledWithParent(old), WasCancelledWithParent(t), t)
	if old.IsBlocked() && !t.IsBlocked() {
		delete(m.dependencies.pendingParentCountByTask, t.ID)
	}
}

// dueIndex lists the ids of tasks or batches by the time at which a tick must process them.
type dueIndex struct {
	index.Sorted
	sorterDuringLoad *dueTimeSorter // set while a snapshot is being read
	// skippedBefore is replicated, and used only in Machine.tasksByDueTime. Ticks have skipped all
	// earlier timers (see task_timers_paused.go).
	skippedBefore index.Key
}

// dueIndexFor returns the due index that t belongs in.
func (m *Machine) dueIndexFor(t *Task) *dueIndex {
	if t.State == Running {
		return &m.timeouts
	}
	return &m.tasksByDueTime
}

// add adds a due time for an id. It does nothing if at is 0.
func (x *dueIndex) add(at int64, id uint64) {
	switch {
	case at == 0:
	case x.sorterDuringLoad != nil:
		x.sorterDuringLoad.add(at, id)
	default:
		key := index.Key{At: at, ID: id}
		x.Sorted.Add(key)
		if key.Before(x.skippedBefore) {
			x.skippedBefore = key
		}
	}
}

func (x *dueIndex) remove(at int64, id uint64) {
	if at != 0 {
		x.Sorted.Remove(index.Key{At: at, ID: id})
	}
}

// move changes the due time of an id from *at to the time to, and stores the new time in *at.
func (x *dueIndex) move(id uint64, at *int64, to int64) {
	if *at != to {
		x.remove(*at, id)
		x.add(to, id)
		*at = to
	}
}

// next returns the earliest due time, or 0.
func (x *dueIndex) next() int64 {
	if first, ok := x.First(); ok {
		return first.At
	}
	return 0
}

// firstAfter returns the earliest item that is due later than at.
func (x *dueIndex) firstAfter(at int64) (index.Key, bool) {
	if at <= 0 {
		return x.First()
	}
	return x.Next(index.Key{At: at + 1})
}

// dueKind specifies what a tick must do when a namedDeadline is reached.
type dueKind uint8

const (
	dueQueueRetention       dueKind = iota + 1 // retention has records to remove
	dueWorkerExpiry                            // a worker has had no session for too long
	dueIdempotencyKeyExpiry                    // a request id has expired
	dueClientExpiry                            // a client has been idle for too long
	dueRateLimitRefill                         // a queue's rate limit has a token again
	dueOldRunCancellation                      // a schedule still has older tasks to cancel
	dueQueueResume                             // the pause of a queue has reached its end
	dueScheduleRemoval                         // a schedule has been dormant for KeepDormant
)

// namedDeadline is the time at which a tick must process a record that has a name instead of a
// numeric ID, such as a queue, a worker or a schedule.
type namedDeadline struct {
	at   int64
	kind dueKind
	name string
}

func (a namedDeadline) before(b namedDeadline) bool {
	if a.at != b.at {
		return a.at < b.at
	}
	if a.kind != b.kind {
		return a.kind < b.kind
	}
	return a.name < b.name
}

// setNamedDeadline changes the time at which a tick must process the named record, such as a worker
// or a schedule, from oldTime to newTime. A time of 0 means that there is no deadline.
func (m *Machine) setNamedDeadline(kind dueKind, name string, oldTime, newTime int64) {
	updateNamedDeadline(m.namedDeadlines, kind, name, oldTime, newTime)
}

func updateNamedDeadline(deadlines ordered.Set[namedDeadline], kind dueKind, name string, oldTime, newTime int64) {
	if oldTime == newTime {
		return
	}
	if oldTime != 0 {
		deadlines.Delete(namedDeadline{oldTime, kind, name})
	}
	if newTime != 0 {
		deadlines.Set(namedDeadline{newTime, kind, name})
	}
}

// nextNamedDeadline returns the earliest deadline of any named record, including the retention
// deadlines of queues.
func (m *Machine) nextNamedDeadline() (namedDeadline, bool) {
	next, ok := m.namedDeadlines.Min()
	if q, found := m.retention.nextDue(); found && (!ok || q.before(next)) {
		return q, true
	}
	return next, ok
}

func newNamedDeadlineSet() ordered.Set[namedDeadline] {
	return ordered.NewSet(namedDeadline.before)
}
