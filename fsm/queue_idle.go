package fsm

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// An unused queue is removed after KeepQueue, because applications may use short-lived names, such
// as one for each customer or host. A queue is idle while it has no tasks and no records of
// finished tasks, has no settings and is not paused, and no session, schedule or open batch refers
// to it.
//
// The next submit creates the queue again, so its removal cannot be noticed. At MaxQueues, idle
// queues are removed immediately to make room. All of this applies from level 2 on.

// maxQueues returns the limit on the number of queues at the current feature level.
func (m *Machine) maxQueues() int {
	if !m.atLevel(feature.QueueRemoval) {
		return maxQueuesAtLevel1
	}
	return MaxQueues
}

// isIdle reports whether nothing uses the queue.
func (m *Machine) isIdle(q *queueState) bool {
	return q.unfinishedCount() == 0 && q.finishedCount() == 0 && m.refCountByQueue[q.rec.name] == 0 && !q.rec.isPaused && proto.Size(q.rec.settings) == 0
}

// finishedCount returns how many records of finished tasks the queue has.
func (q *queueState) finishedCount() int64 {
	return q.taskCountByState[Succeeded] + q.taskCountByState[Dead] + q.taskCountByState[Cancelled]
}

// updateIdle records whether the queue is idle, and since when. Call it after any change that may
// affect isIdle. q may be nil.
func (m *Machine) updateIdle(q *queueState) {
	if !m.atLevel(feature.QueueRemoval) || q == nil {
		return
	}
	switch idle := m.isIdle(q); {
	case idle == (q.rec.idleSince != 0):
	case idle:
		m.setIdleSince(q, m.now)
	default:
		m.setIdleSince(q, 0)
	}
}

func (m *Machine) setIdleSince(q *queueState, at int64) {
	if q.rec.idleSince != 0 {
		m.idleQueues.Delete(namedDeadline{at: q.rec.idleSince, name: q.rec.name})
	}
	if at != 0 {
		m.idleQueues.Set(namedDeadline{at: at, name: q.rec.name})
	}
	m.editQueue(q).idleSince = at
}

// addQueueRefs adds n to the number of sessions, schedules and staged tasks that refer to a
// queue.
func (m *Machine) addQueueRefs(name string, n int) {
	m.refCountByQueue[name] += n
	if m.refCountByQueue[name] == 0 {
		delete(m.refCountByQueue, name)
	}
	m.updateIdle(m.queueStates[name])
}

// addSessionQueueRefs updates the reference counts of the queues that a session takes tasks from.
// sign is 1 to add the session's references, and -1 to remove them.
func (m *Machine) addSessionQueueRefs(queues []QueueWeight, sign int) {
	for _, q := range queues {
		m.addQueueRefs(q.Queue, sign)
	}
}

// upgradeQueuesToLevel2 migrates the queues at the upgrade to feature level 2. It records which
// queues are idle, and decides which queues monitoring reports by name.
func (m *Machine) upgradeQueuesToLevel2() {
	for _, name := range m.queues.Keys() {
		q := m.queueStates[name]
		m.updateIdle(q)
		m.maybeReportQueueByName(q)
		if !q.rec.isReportedByName {
			m.unnamedQueueTotals.submittedCount += q.rec.submittedCount
			m.unnamedQueueTotals.removedTaskCount += q.rec.removedTaskCount
		}
	}
}

// nextIdleDue returns the time at which a tick must remove the next idle queue, or 0 for never.
func (m *Machine) nextIdleDue() int64 {
	it, ok := m.idleQueues.Min()
	if !ok {
		return 0
	}
	return base.AddTime(it.at, KeepQueue)
}

// dropIdleQueues removes the queues that have been idle for KeepQueue, within the entry's budget.
func (m *Machine) dropIdleQueues() {
	for m.workBudget > 0 {
		if at := m.nextIdleDue(); at == 0 || at > m.now {
			return
		}
		it, _ := m.idleQueues.Min()
		m.workBudget--
		m.dropQueue(m.queueStates[it.name])
	}
}

// dropQueue removes a queue that has no tasks. Its counters are added to the totals of removed
// queues.
func (m *Machine) dropQueue(q *queueState) {
	if q.rec.idleSince != 0 {
		m.setIdleSince(q, 0)
	}
	name, rec := q.rec.name, q.rec
	if m.refCountByQueue[name] > 0 {
		m.sessions.evictCachedQueue(q)
	}
	m.setNamedDeadline(dueRateLimitRefill, name, rec.nextTokenAt, 0)
	for class := range numRecordClasses {
		m.retention.setDue(q, class, 0)
	}
	q.clearRoundRobins()
	q.keyRate = tokenRate{}
	m.limitKeyBuckets(q)
	m.requests.setWindow(name, KeepRequestID)
	m.removedQueueTotals.submittedCount += rec.submittedCount
	m.removedQueueTotals.removedTaskCount += rec.removedTaskCount
	if rec.isReportedByName {
		m.queuesReportedByNameCount--
	}
	m.queues.Delete(name)
	delete(m.queueStates, name)
	m.recentQueue = nil
	m.emit(Event{Kind: QueueRemoved, Name: name})
}

// makeRoomForQueues reports whether n more queues can be added. If necessary, it removes idle
// queues to make room, starting with the queue that has been idle longest. It never removes keep or
// the queues of specs, and removes nothing if it returns false.
func (m *Machine) makeRoomForQueues(n int, keep *queueState, specs []*fsmpb.TaskSpec) bool {
	over := len(m.queueStates) + n - m.maxQueues()
	if over <= 0 {
		return true
	}
	var drop []*queueState
	m.idleQueues.Scan(func(it namedDeadline) bool {
		named := func(s *fsmpb.TaskSpec) bool { return queueName(s.GetQueue()) == it.name }
		if q := m.queueStates[it.name]; q != keep && !slices.ContainsFunc(specs, named) {
			drop = append(drop, q)
		}
		return len(drop) < over
	})
	if len(drop) < over {
		return false
	}
	for _, q := range drop {
		m.dropQueue(q)
	}
	return true
}
