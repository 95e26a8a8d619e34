package model

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// cancel cancels waiting tasks, and tells running tasks to stop (S14).
func (m *Machine) cancel(c *fsmpb.Cancel) Result {
	r := Result{Outcome: "ACCEPTED"}
	for _, id := range c.GetTasks() {
		t := m.ensureTaskRecord(id)
		wasCompensating := t != nil && t.onlyCompensates()
		isRevived := m.cancelKilledAttempt(t, cancelReason(c.GetReason())) || m.reviveForCompensation(t)
		if isRevived && wasCompensating {
			t.CutOff = false
		}
		outcome := m.cancelOne(id, cancelReason(c.GetReason()))
		if isRevived {
			outcome = "ACCEPTED"
		}
		r.Outcomes = append(r.Outcomes, outcome)
	}
	return r
}

// missingTaskOutcome returns the outcome for a task that has no record.
func (m *Machine) missingTaskOutcome(id uint64) string {
	if id > 0 && id <= m.lastTask {
		return "FORGOTTEN"
	}
	return "UNKNOWN_TASK"
}

func cancelReason(reason string) string { return cmp.Or(reason, "cancelled") }

// kill makes tasks DEAD.
func (m *Machine) kill(c *fsmpb.Kill) Result {
	r := Result{Outcome: "ACCEPTED"}
	for _, id := range c.GetTasks() {
		t := m.ensureTaskRecord(id)
		outcome := m.missingTaskOutcome(id)
		if t != nil {
			outcome = m.killOutcome(t)
		}
		if outcome == "ACCEPTED" {
			m.stopWithoutCompensating(t, Dead, cmp.Or(c.GetReason(), "killed"))
		}
		r.Outcomes = append(r.Outcomes, outcome)
	}
	return r
}

// killOutcome returns whether a task can be killed. A running one can from feature level 8 on, unless
// it is a broadcast.
func (m *Machine) killOutcome(t *Task) string {
	switch {
	case t.State == Dead || t.AfterKill == Dead:
		return "DUPLICATE"
	case t.Terminal():
		return "ALREADY_TERMINAL"
	case t.isWaiting(), t.isHeld() && m.level >= 8:
		return "ACCEPTED"
	}
	return "NOT_WAITING"
}

func (m *Machine) cancelOne(id uint64, reason string) string {
	t := m.ensureTaskRecord(id)
	switch {
	case t == nil:
		return m.missingTaskOutcome(id)
	case t.State == Cancelled, t.isCancelling():
		return "DUPLICATE"
	case t.Terminal():
		return "ALREADY_TERMINAL"
	case t.State == Running && t.broadcast != nil:
		m.cancelBroadcast(t, reason)
	case !t.isWaiting(): // running, or already stopping after a timeout
		m.interruptSaga(t, SagaCancelled, reason)
		m.stop(t, reason)
	case m.interruptSaga(t, SagaCancelled, reason):
		m.awaitCompensation(t)
	default:
		m.finish(t, Cancelled, reason)
	}
	return "ACCEPTED"
}

// retry runs dead and cancelled tasks again, with their counts of attempts reset.
func (m *Machine) retry(c *fsmpb.Retry) Result {
	r := Result{Outcome: "ACCEPTED"}
	for i, id := range c.GetTasks() {
		retry := m.retryByID
		if i == 0 && len(c.GetArchived())+len(c.GetArchivedBlobs()) > 0 {
			retry = m.retryArchived
		}
		outcome, cause := retry(id, c)
		r.Outcomes = append(r.Outcomes, outcome)
		if cause != 0 && r.IDs == nil {
			r.IDs = make([]uint64, len(c.GetTasks()))
		}
		if cause != 0 {
			r.IDs[i] = cause
		}
	}
	m.continueDependents()
	return r
}

// retryByID retries one task of a command. cause is the task that a rejection names, or 0.
func (m *Machine) retryByID(id uint64, c *fsmpb.Retry) (outcome string, cause uint64) {
	t := m.ensureTaskRecord(id)
	rewinds := c.GetFromStep() != "" || (c.KeepSteps != nil && !c.GetKeepSteps())
	switch {
	case t == nil:
		return m.missingTaskOutcome(id), 0
	case c.GetFromStep() != "" && (t.State == Dead || t.State == Cancelled) && !t.hasStep(c.GetFromStep()):
		return "NO_STEP", 0
	case (t.State == Dead || t.State == Cancelled) && (!m.mayRunAgain(t) || (rewinds && !m.isWantedByParent(t))) && !c.GetAtOnce():
		return "ABANDONED", 0
	case m.unsuccessfulParent(t) != 0 && !c.GetAtOnce():
		return "PARENT_FAILED", m.unsuccessfulParent(t)
	}
	if m.level >= 8 && (t.State == Dead || t.State == Cancelled) && t.mustChooseSteps(c) {
		return "STEPS_RECORDED", 0
	}
	retried := *t
	retried.rewind(c)
	if outcome := m.retryOutcomeForSteps(t, retried.steps, c.GetChange(), m.caller.number()); outcome != "ACCEPTED" {
		return outcome, 0
	}
	if m.retryStartsTooLate(t, c.GetChange()) {
		return "NEVER_RUNS", 0
	}
	blob := c.GetChange().GetPayloadBlob()
	if blob != "" && !m.producerUploaded(blob) {
		return "NO_BLOB", 0
	}
	m.claimedBlobs = append(m.claimedBlobs, blob)
	t.rewind(c)
	m.retryWith(t, c.GetAtOnce(), c.GetChange())
	if c.GetDependents() {
		m.retryDependents(id)
	}
	return "ACCEPTED", 0
}

// retryTask starts the next generation of a task. Unless immediately is set, the task waits for its
// unfinished parents.
func (m *Machine) retryTask(t *Task, immediately bool) { m.retryTaskWithTimes(t, immediately, true) }

// retryTaskWithTimes is retryTask. From feature level 8 on, if keepsTimes is set, a task that has had no
// attempt keeps a start time and an expiry that are still ahead.
func (m *Machine) retryTaskWithTimes(t *Task, immediately, keepsTimes bool) {
	m.checkRetry(t, immediately)
	if t.Of != 0 {
		m.retryTarget(t)
	}
	// A task with a concurrency key does not wait for its schedule's other tasks, because the key
	// orders it instead.
	t.heldBack = (t.Key == "" && m.mustWaitForRuns(t.Schedule)) || m.mustWaitInFanOut(t)
	old := *t
	m.startGeneration(t)
	if m.level >= 8 && keepsTimes && old.Attempts == 0 {
		t.Eligible = max(old.Eligible, m.now)
		if old.Expires > m.now {
			t.Expires = old.Expires
		}
	}
	delete(m.pendingReconciles, t.ID)
	m.updateNesting(t)
	// Even an immediate retry waits for an unfinished older task with the same unique key, which it
	// must not overtake.
	if !immediately || slices.ContainsFunc(t.parents, func(id uint64) bool {
		o := m.tasks[id]
		return o != nil && !o.Terminal() && o.ReplacedBy != 0 && o.Unique == t.Unique
	}) {
		m.waitForParentsAgain(t)
	}
	if len(t.pendingParents) > 0 || t.heldBack || t.Eligible > m.now {
		t.State = Scheduled
		return
	}
	m.makeReady(t)
}

func (m *Machine) startGeneration(t *Task) {
	t.avoidedSessions = nil
	m.touch(t)
	m.removeFromSweeps(t.ID)
	t.Generation++
	t.displaced, t.deferral = true, nil
	t.State = Ready
	t.Eligible = m.now
	t.Finished = 0
	t.Expires = 0
	t.Attempts = 0
	t.Failures = 0
	t.Crashes = 0
	t.Solo = 0
	t.started = false
	t.HasSuccessor = false
	t.AfterKill = ""
	t.Spared = false
	t.Result = nil
	t.ResultBlob = ""
	t.Error = ""
	t.Reason = ""
	if t.timeLimit != 0 {
		t.LimitAt = m.now + t.timeLimit
	}
	m.retrySteps(t)
	if b := m.batches[t.Batch]; b != nil && b.Finished != 0 {
		b.Finished, b.released = 0, false
	}
}

// deleteTasks removes the records of finished tasks before their retention expires.
func (m *Machine) deleteTasks(c *fsmpb.Delete) Result {
	r := Result{Outcome: "ACCEPTED"}
	for _, id := range c.GetTasks() {
		t := m.ensureTaskRecord(id)
		if c.GetSkipRemoved() && t == nil {
			r.Outcomes = append(r.Outcomes, "UNKNOWN_TASK")
			continue
		}
		outcome := "ACCEPTED"
		if c.GetArchived() || m.level >= 5 {
			delete(m.archive.records, id)
		}
		switch {
		case t == nil && c.GetArchived() && m.missingTaskOutcome(id) == "FORGOTTEN":
			if key, q := m.requestOfTask(c.GetRequestId(), id); q != nil && m.level < 8 {
				delete(m.requests, key)
			}
		case t == nil:
			outcome = m.missingTaskOutcome(id)
		case !t.Terminal():
			outcome = "NOT_TERMINAL"
		case m.isDeletionBlocked(t), m.isNeededChild(t):
			outcome = "TASK_AWAITED"
		case m.batches[t.Batch] != nil && m.batches[t.Batch].Finished == 0 && !m.blocksKey(t):
			outcome = "BATCH_UNFINISHED"
		default:
			m.submitCallbacks(t, len(t.owedCallbacks))
			m.discard(t)
			if key, q := m.requestOfTask(t.RequestID, id); q != nil && m.level < 8 {
				delete(m.requests, key)
			}
		}
		r.Outcomes = append(r.Outcomes, outcome)
	}
	return r
}

// tick processes everything that is due, in chronological order. It spares attempts that timed out
// while there was no leader, because their workers could not report.
func (m *Machine) tick(c *fsmpb.Tick) Result {
	m.inShortage, m.headroom = c.GetShortage() != 0, int(c.GetHeadroom())
	m.expireTokens()
	m.endDuePauses()
	m.deleteDormantSchedules()
	if m.level >= 6 {
		m.expireRequests(int(cmp.Or(c.GetMost(), 4096)))
	}
	for again := true; again && !m.budgetExhausted; {
		records := len(m.tasks) + len(m.batches)
		m.tickOnce(c)
		// If records were removed, the records that they needed may now be removable too.
		freed := m.level >= 4 && len(m.tasks)+len(m.batches) != records
		released := !m.budgetExhausted && m.expireBatchResults()
		again = freed || released || len(m.finishedParents) > 0 || m.nextOwingTask() != nil || m.nextDue(c.GetSpareBefore()) != nil ||
			len(m.admissibleDeferred()) > 0 || (m.reconcilesLeft > 0 && len(m.pendingReconciles) > 0) || (m.fanOutChangesLeft > 0 && m.nextChildToAdmitOrHold() != nil)
	}
	m.releaseHeldQueues()
	m.updateThrottles(c)
	// The tick has a limit of its own on changes. Reaching it does not stop the rest of the entry.
	if c.GetMost() > 0 {
		m.budgetExhausted = false
	}
	return Result{Outcome: "ACCEPTED"}
}

func (m *Machine) tickOnce(c *fsmpb.Tick) {
	m.continueUnfinished()
	for t := m.nextDue(c.GetSpareBefore()); t != nil && m.mayContinueIf(t.ID, t.wasDue); t = m.nextDue(c.GetSpareBefore()) {
		switch {
		case t.State == Running && t.broadcast != nil:
			m.timeOutBroadcast(t)
		case t.State == Running && m.interruptLateSaga(t):
			m.stop(t, "deadline")
		case t.State == Running:
			m.touch(t)
			t.State = Stopping
			t.Stop = "timed_out"
			t.Reason = "timed_out"
			t.Deadline = m.now + m.stopGrace(t)
			t.Failures++ // the failure counts now (S8), but the next attempt waits for the worker to stop
			t.Error = "attempt timed out"
		case t.State == Stopping:
			m.finishStopping(t)
		case t.expiryTime() != 0 && t.expiryTime() <= m.now:
			m.expire(t)
		case t.suspended:
			before := len(t.steps)
			m.fireTimers(t)
			if t.deferral != nil && t.deferral.notBefore <= m.now {
				t.deferral.notBefore = 0
			}
			m.touch(t)
			m.wakeIfNeeded(t, before)
		default:
			m.makeReady(t)
		}
	}
	m.admitDeferred()
	m.rebalanceFanOuts()
	m.reconcilePendingChildren()
	for _, name := range m.Schedules() {
		m.cancelReplaced(m.schedules[name])
	}
	m.trimDue()
	m.trimCluster(len(m.tasks), m.level >= 5)
	if !m.budgetExhausted {
		m.expireMetadata()
		m.expireBatches()
		m.dropIdleQueues()
	}
}

// nextDue returns the due task with the earliest due time, or nil.
func (m *Machine) nextDue(spareBefore int64) (first *Task) {
	for _, t := range m.live {
		at := t.dueTime()
		if at == 0 || at > m.now || (t.State == Running && at <= spareBefore) {
			continue
		}
		if first == nil || cmp.Or(cmp.Compare(at, first.dueTime()), byID(t, first)) < 0 {
			first = t
		}
	}
	return first
}

// dueTime returns when the task's next timer fires, or 0 if it has none.
func (t *Task) dueTime() int64 {
	at := t.expiryTime()
	at = earliest(at, t.handler.replayAt)
	if t.suspended && t.deferral != nil {
		at = earliest(at, t.deferral.notBefore)
	}
	switch {
	case t.spec != nil:
		return 0
	case t.State == Running || t.State == Stopping:
		return t.Deadline
	case t.suspended && t.firstTimer() != nil:
		return earliest(earliest(at, t.wakeAt), t.firstTimer().until)
	case t.suspended:
		return earliest(at, t.wakeAt)
	case t.State == Scheduled && len(t.pendingParents) == 0 && !t.heldBack && (at == 0 || t.Eligible < at):
		return t.Eligible
	case t.State == Scheduled, t.State == Ready:
		return at
	}
	return 0
}

// expiryTime returns when the task expires if it is not running at that time, or 0 for never.
func (t *Task) expiryTime() int64 {
	if t.Of != 0 {
		// The deadline of a broadcast's per-worker task applies even if the task has started
		// before.
		return t.Until
	}
	if t.started {
		return t.deadline()
	}
	return earliest(t.Expires, t.deadline())
}

// earliest returns the earlier of two times, where 0 means never.
func earliest(a, b int64) int64 {
	if a == 0 || b == 0 {
		return a + b
	}
	return min(a, b)
}

// expireMetadata removes the idempotency keys, clients and workers that are no longer needed.
func (m *Machine) expireMetadata() {
	if m.level < 6 {
		m.expireRequests(len(m.requests))
	}
	for id, c := range m.clients {
		// An idle client is removed at the first full minute after its retention has passed.
		if idle := c.lastUsed + clientRetention; idle+(minute-idle%minute)%minute <= m.now {
			delete(m.clients, id)
		}
	}
	for name, w := range m.workers {
		if w.Seen+workerRetention <= m.now && m.workerSession(name) == nil {
			delete(m.workers, name)
		}
	}
}

// stopGrace returns how long a task may stay STOPPING.
func (m *Machine) stopGrace(t *Task) int64 {
	return stopGraceUnder(m.queues[t.Queue].settings, t)
}

func stopGraceUnder(settings *fsmpb.QueueSettings, t *Task) int64 {
	if t.Supervised {
		return pickOption(nil, settings.StopGrace, hour)
	}
	return pickOption(nil, settings.StopGrace, stopGracePeriod)
}
