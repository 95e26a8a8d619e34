package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/index"
)

// tick does all work that is due, including the work that becomes due as a result. For example, a
// task that finishes may finish its dependents, and so take their queues over their retention
// limits. Work that exceeds the entry's budget stays due for the next tick.
//
// The tick does not time out attempts whose deadlines are at or before c.SpareBefore. The cluster
// had no leader then, so their workers could not report.
//
// If c.Most is set, the tick uses at most that much of the budget, and leaves the rest to the
// commands that follow it.
func (m *Machine) tick(c *fsmpb.Tick) Result {
	spareBefore, reserved := c.GetSpareBefore(), 0
	limit := MaxTransitions
	if c.GetMost() > 0 {
		limit = int(min(c.GetMost(), MaxTransitions))
		reserved = max(m.workBudget-limit, 0)
	}
	m.workBudget -= reserved
	m.admission.scarceResource = HoldReason(c.GetShortage())
	m.admission.followUpGrowthLimits.allowedGrowthBytes = c.GetHeadroom()
	m.expireTokens() // regardless of the remaining budget
	if m.atLevel(feature.KeyWindows) {
		m.expireRequests(limit)
	}
	for previousBudget := -1; m.workBudget > 0 && m.workBudget != previousBudget; {
		if due := m.NextDueSparing(spareBefore); due == 0 || due > m.now {
			break
		}
		previousBudget = m.workBudget
		m.tickOnce(spareBefore)
	}
	m.resumeQueuesStoppedForGrowth()
	m.updateQueueThrottles(c.GetExhausted())
	m.workBudget += reserved
	return Result{Outcome: Accepted}
}

// tickOnce makes one pass over the due work, in this order:
//   - work that earlier entries have left unfinished: ending sessions, batches, dependents to
//     notify, callbacks, bulk retries and other bulk operations;
//   - tasks, by due time;
//   - changes that spread to child tasks, and moves of records between retention lists. These
//     follow the tasks so that they do not delay timers. They precede retention, which must not
//     remove records that are still in the wrong list;
//   - queues, workers, request ids (below feature level 6), clients and schedules, by due time;
//   - idle queues, and then batches, each by due time.
func (m *Machine) tickOnce(spareBefore int64) {
	for m.workBudget > 0 {
		_, s, ok := m.sessions.closedSessionsWithTasks.Min()
		if !ok {
			break
		}
		m.requeueTasksOfClosedSession(s, m.workBudget)
	}
	m.continuePendingWork()
	for m.workBudget > 0 {
		it, ok := m.nextDueTask(spareBefore)
		if !ok || it.At > m.now {
			break
		}
		m.handleDueTask(it)
	}
	m.continueDeadlockCheck()
	m.admitCapacityWaiters()
	m.applyFanOutLimits()
	m.reconcilePendingChildren()
	m.continueRepositionJobs()
	m.continueFanOutUpgrade()
	for m.workBudget > 0 {
		m.moveRequestsToNamedDeadlines()
		it, ok := m.nextNamedDeadline()
		if !ok || it.at > m.now {
			break
		}
		previousBudget := m.workBudget
		m.handleNamedDeadline(it)
		if next, _ := m.nextNamedDeadline(); next == it && m.workBudget == previousBudget {
			// Nothing has changed: a queue that is being deleted cannot make progress until this
			// entry ends (see finishDeletion).
			break
		}
	}
	// Remove one record at a time, because a large record costs more than one unit of the budget.
	for m.atLevel(feature.LargePayloads) && m.workBudget > 0 && m.trimCluster(1) > 0 {
		m.workBudget--
	}
	m.workBudget -= m.trimCluster(m.workBudget)
	m.dropIdleQueues()
	m.releaseDueResults()
	for m.workBudget > 0 {
		it, ok := m.batches.byDropTime.First()
		if !ok || it.At > m.now {
			break
		}
		m.workBudget--
		m.dropBatch(m.batches.states[it.ID])
	}
}

// continuePendingWork continues the work that exceeded the budgets of earlier entries.
func (m *Machine) continuePendingWork() {
	for m.workBudget > 0 {
		_, b, ok := m.batches.batchesWithWork.Min()
		if !ok {
			break
		}
		m.advanceBatch(b)
	}
	m.notifyChildren()
	m.submitOwedFollowUps()
	m.continueDeadRetries()
	m.continueDependentRetries()
	m.continueSweeps()
}

// HasPendingWork reports whether earlier entries have left work for ticks to continue.
func (m *Machine) HasPendingWork() bool {
	return m.admission.hasWork() || m.batches.hasWork() || m.broadcasts.hasWork() || m.childTasks.hasWork() ||
		m.deadLetters.hasWork() || m.dependencies.hasWork() || m.followUps.hasWork() || m.retention.hasWork() ||
		m.sessions.hasWork() || m.sweeps.hasWork()
}

// nextDueTask returns the task that is due next. It ignores timeouts at or before skipTimeoutsUpTo.
func (m *Machine) nextDueTask(skipTimeoutsUpTo int64) (index.Key, bool) {
	next, ok := m.tasksByDueTime.Next(m.tasksByDueTime.skippedBefore)
	it, hasTimeout := m.firstTimeoutAfter(skipTimeoutsUpTo)
	if hasTimeout && (!ok || it.Before(next)) {
		return it, true
	}
	return next, ok
}

// taskForReadyFastPath returns a temporary copy of a due task if makeReadyWithoutDecoding can
// handle the task, and otherwise nil. The task must be stored in encoded form, and must only have
// to become Ready. An encoded task has no attempt and is not a broadcast, so those cases need no
// check.
func (m *Machine) taskForReadyFastPath(it index.Key) *Task {
	switch outline, isPacked := m.tasks.Outline(it.ID); {
	case !isPacked || !m.atLevel(feature.MarkedRows) || base.Mutated("M25"):
		return nil
	case outline != nil:
		return new(newMinimalDelayedTask(it.ID, it.At, outline.(*Options)))
	}
	if t := m.entryBuffers.readTaskWithoutPayload(m.tasks, it.ID); !t.HasExpired(m.now) && !t.Steps().Parked {
		return t
	}
	return nil
}

// handleDueTask makes the transition that a task is due for, such as a timeout, an expiry, or
// becoming Ready.
func (m *Machine) handleDueTask(it index.Key) {
	t := m.taskForReadyFastPath(it)
	isFastPath := t != nil
	if !isFastPath {
		t, _ = m.tasks.Get(it.ID)
	}
	q := m.cachedQueue(t.Queue)
	switch at := t.Expiry(); {
	case q.areTimersPaused(t):
		m.skipTimer(t, it)
	case isFastPath:
		m.makeReadyWithoutDecoding(q, t)
	case t.State == Running && t.Broadcast() != nil:
		m.onBroadcastDeadline(q, t)
	case t.State == Running:
		m.timeOutAttempt(q, t)
	case t.State == Stopping:
		m.emitAttemptInvalidated(t, t.StopCause)
		m.finishStopping(q, t)
	case at != 0 && at <= m.now:
		m.expireTask(q, t)
	case t.Steps().Parked:
		m.fireTimersAndWake(t)
	case base.Mutated("M25") && base.AddTime(t.SubmittedAt, t.Retain) <= m.now:
		m.cancelTask(q, t, ReasonExpired)
		m.trimNext(q, ordinaryRecord)
	default:
		m.makeReady(q, t)
	}
}

// handleNamedDeadline does the due work of a queue, worker, request id, client or schedule.
func (m *Machine) handleNamedDeadline(it namedDeadline) {
	switch it.kind {
	case dueQueueRetention:
		m.trimDue(m.queueStates[it.name])
	case dueWorkerExpiry:
		m.expireWorker(it.name)
	case dueIdempotencyKeyExpiry:
		m.forgetRequest(m.requests.get(scopedRequestID{id: it.name}))
	case dueClientExpiry:
		m.expireClient(it.name)
	case dueRateLimitRefill:
		m.announceRateToken(m.queueStates[it.name])
	case dueOldRunCancellation:
		m.cancelRemainingOldRuns(it.name)
	case dueQueueResume:
		m.endTimedPause(m.queueStates[it.name])
	case dueScheduleRemoval:
		m.removeDormantSchedule(it.name)
	}
}

// NextDue returns the earliest time at which a Tick has work, or 0 for never. If work is overdue,
// it returns the current time.
func (m *Machine) NextDue() int64 { return m.NextDueSparing(0) }

// NextDueSparing returns the earliest time at which a Tick has work, like NextDue. It ignores the
// timeouts of attempts that are due at or before the given time, as a Tick with that SpareBefore
// does.
func (m *Machine) NextDueSparing(before int64) int64 {
	if m.HasPendingWork() || len(m.resumableQueues()) > 0 ||
		m.exceedsClusterRetention(ordinaryRecord) || m.exceedsClusterRetention(deadLetter) || m.exceedsClusterRetention(cancelledDependent) || m.exceedsClusterRetention(keptForRetry) {
		return m.now
	}
	next := int64(0)
	if it, ok := m.nextDueTask(before); ok {
		next = it.At
	}
	if it, ok := m.nextNamedDeadline(); ok && (next == 0 || it.at < next) {
		next = it.at
	}
	next = base.Earliest(next, m.requests.nextDeadline())
	next = base.Earliest(next, m.admissionDue())
	next = base.Earliest(next, m.nextThrottleCheckTime())
	if it, ok := m.throttledKeys.Min(); ok && (next == 0 || it.at < next) {
		next = it.at
	}
	next = base.Earliest(next, m.kindLimits.nextDeadline())
	next = base.Earliest(next, m.batches.nextDeadline())
	next = base.Earliest(next, m.blobs.nextDeadline())
	next = base.Earliest(next, m.allTokens.NextExpiry())
	next = base.Earliest(next, m.nextIdleDue())
	if next == 0 {
		return 0
	}
	return max(next, m.now)
}
