package model

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// cancel ends waiting tasks and makes running ones stop (S14).
func (m *Machine) cancel(c *fsmpb.Cancel) Result {
	r := Result{Outcome: "ACCEPTED"}
	for _, id := range c.GetTasks() {
		r.Outcomes = append(r.Outcomes, m.cancelOne(id, reasonOf(c.GetReason())))
	}
	return r
}

// absent is the answer for a task without a record.
func (m *Machine) absent(id uint64) string {
	if id > 0 && id <= m.lastTask {
		return "FORGOTTEN"
	}
	return "UNKNOWN_TASK"
}

func reasonOf(said string) string { return cmp.Or(said, "cancelled") }

// kill makes tasks dead that no worker has.
func (m *Machine) kill(c *fsmpb.Kill) Result {
	r := Result{Outcome: "ACCEPTED"}
	for _, id := range c.GetTasks() {
		t, outcome := m.find(id), "ACCEPTED"
		switch {
		case t == nil:
			outcome = m.absent(id)
		case t.State == Dead:
			outcome = "DUPLICATE"
		case t.Terminal():
			outcome = "ALREADY_TERMINAL"
		case t.State != Scheduled && t.State != Ready:
			outcome = "NOT_WAITING"
		default:
			m.finish(t, Dead, cmp.Or(c.GetReason(), "killed"))
		}
		r.Outcomes = append(r.Outcomes, outcome)
	}
	return r
}

func (m *Machine) cancelOne(id uint64, reason string) string {
	t := m.find(id)
	switch {
	case t == nil:
		return m.absent(id)
	case t.State == Cancelled, t.stopsForGood():
		return "DUPLICATE"
	case t.Terminal():
		return "ALREADY_TERMINAL"
	case t.State == Running && t.broadcast != nil:
		m.cancelBroadcast(t, reason)
	case t.State == Running:
		m.touch(t)
		t.State, t.Stop, t.Reason, t.Deadline = Stopping, "cancelled", reason, m.now+stopGrace
	case t.State == Stopping: // timed out: now it stops for good
		m.touch(t)
		t.Stop, t.Reason, t.Deadline = "cancelled", reason, m.now+stopGrace
	default:
		m.finish(t, Cancelled, reason)
	}
	return "ACCEPTED"
}

// retry begins the next generation of dead and cancelled tasks.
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
	t := m.find(id)
	switch {
	case t == nil:
		return m.absent(id), 0
	case c.GetFromStep() != "" && (t.State == Dead || t.State == Cancelled) && !t.hasStep(c.GetFromStep()):
		return "NO_STEP", 0
	case (t.State == Dead || t.State == Cancelled) && !m.wanted(t) && !c.GetAtOnce():
		return "ABANDONED", 0
	case m.unsuccessfulParent(t) != 0 && !c.GetAtOnce():
		return "PARENT_FAILED", m.unsuccessfulParent(t)
	}
	retried := *t
	if c.GetFromStep() != "" {
		retried.goBack(c.GetFromStep())
	}
	if outcome := m.retryOutcomeOf(t, retried.steps, c.GetChange(), m.caller.number()); outcome != "ACCEPTED" {
		return outcome, 0
	}
	blob := c.GetChange().GetPayloadBlob()
	if blob != "" && !m.producerHas(blob) {
		return "NO_BLOB", 0
	}
	m.clearDeadlines(blob)
	if c.GetFromStep() != "" {
		t.goBack(c.GetFromStep())
	}
	m.retryWith(t, c.GetAtOnce(), c.GetChange())
	if c.GetDependents() {
		m.retryDependents(id)
	}
	return "ACCEPTED", 0
}

// retryTask begins the next generation of a task, at once or after its parents.
func (m *Machine) retryTask(t *Task, atOnce bool) {
	m.checkRetry(t, atOnce)
	if t.Of != 0 {
		m.retryTarget(t)
	}
	t.heldBack = t.Key == "" && m.waitsItsTurn(t.Schedule) || m.joinsHeld(t) // a key has an order of its own
	m.startGeneration(t)
	delete(m.reviews, t.ID)
	m.findTurn(t)
	if !atOnce || slices.ContainsFunc(t.parents, func(id uint64) bool { // nothing overtakes an older version
		o := m.tasks[id]
		return o != nil && !o.Terminal() && o.ReplacedBy != 0 && o.Unique == t.Unique
	}) {
		m.waitAgain(t)
	}
	if len(t.pending) > 0 || t.heldBack {
		t.State = Scheduled
		return
	}
	m.ready(t)
}

func (m *Machine) startGeneration(t *Task) {
	t.shunned = nil
	m.touch(t)
	m.removeFromSweeps(t.ID)
	t.Generation++
	t.displaced, t.deferral = true, nil
	t.State, t.Eligible, t.Finished, t.Expires = Ready, m.now, 0, 0
	t.Attempts, t.Failures, t.Crashes, t.Solo, t.started = 0, 0, 0, 0, false
	t.Result, t.ResultBlob, t.Error, t.Reason = nil, "", "", ""
	if t.limit != 0 {
		t.LimitAt = m.now + t.limit
	}
	m.retrySteps(t)
	if b := m.batches[t.Batch]; b != nil && b.Finished != 0 {
		b.Finished, b.released = 0, false
	}
}

// deleteTasks removes the records of ended tasks before their time.
func (m *Machine) deleteTasks(c *fsmpb.Delete) Result {
	r := Result{Outcome: "ACCEPTED"}
	for _, id := range c.GetTasks() {
		t := m.find(id)
		outcome := "ACCEPTED"
		if c.GetArchived() || m.level >= 5 {
			delete(m.archive.records, id)
		}
		switch {
		case t == nil && c.GetArchived() && m.absent(id) == "FORGOTTEN":
			if q := m.requests[c.GetRequestId()]; q != nil && q.task == id {
				delete(m.requests, c.GetRequestId())
			}
		case t == nil:
			outcome = m.absent(id)
		case !t.Terminal():
			outcome = "NOT_TERMINAL"
		case m.heldByBroadcast(t), m.readByCaller(t):
			outcome = "TASK_AWAITED"
		case m.batches[t.Batch] != nil && m.batches[t.Batch].Finished == 0 && !m.blocks(t):
			outcome = "BATCH_UNFINISHED"
		default:
			m.discard(t)
			if q := m.requests[t.RequestID]; q != nil && q.task == id {
				delete(m.requests, t.RequestID)
			}
		}
		r.Outcomes = append(r.Outcomes, outcome)
	}
	return r
}

// tick does what is due, in the order of the times. Attempts that timed out while no master led
// are spared: their workers could not report.
func (m *Machine) tick(c *fsmpb.Tick) Result {
	m.short, m.headroom = c.GetShortage() != 0, int(c.GetHeadroom())
	m.expireTokens()
	if m.level >= 6 {
		m.expireRequests(int(cmp.Or(c.GetMost(), 4096)))
	}
	for again := true; again && !m.cut; {
		records := len(m.tasks) + len(m.batches)
		m.tickOnce(c)
		freed := m.level >= 4 && len(m.tasks)+len(m.batches) != records // what the removed ones needed may go now
		released := !m.cut && m.releaseResults()
		again = freed || released || len(m.notifying) > 0 || m.nextDue(c.GetSpareBefore()) != nil ||
			len(m.withRoom()) > 0 || m.reviewsLeft > 0 && len(m.reviews) > 0 || m.placesLeft > 0 && m.misplaced() != nil
	}
	m.reopenQueues()
	m.reviewPaces(c)
	if c.GetMost() > 0 { // the tick has stopped at its own limit, so the rest of the entry may go on
		m.cut = false
	}
	return Result{Outcome: "ACCEPTED"}
}

func (m *Machine) tickOnce(c *fsmpb.Tick) {
	m.continueUnfinished()
	for t := m.nextDue(c.GetSpareBefore()); t != nil && m.mayContinueIf(t.ID, t.wasDue); t = m.nextDue(c.GetSpareBefore()) {
		switch {
		case t.State == Running && t.broadcast != nil:
			m.overdue(t)
		case t.State == Running:
			m.touch(t)
			t.State, t.Stop, t.Reason, t.Deadline = Stopping, "timed_out", "timed_out", m.now+stopGrace
			t.Failures++ // the failure counts now (S8); the next attempt waits for the worker to stop
			t.Error = "attempt timed out"
		case t.State == Stopping:
			m.stopped(t)
		case t.unstartedBy() != 0 && t.unstartedBy() <= m.now:
			m.expire(t)
		case t.parked:
			before := len(t.steps)
			m.endTimers(t)
			if t.deferral != nil && t.deferral.from <= m.now {
				t.deferral.from = 0
			}
			m.touch(t)
			m.wakeFor(t, before)
		default:
			m.ready(t)
		}
	}
	m.offerRoom()
	m.sharePlaces()
	m.reviewAll()
	for _, name := range m.Schedules() {
		m.cancelReplaced(m.schedules[name])
	}
	m.trimDue()
	m.trimOverAll(len(m.tasks), m.level >= 5)
	if !m.cut {
		m.forget()
		m.forgetBatches()
		m.dropIdleQueues()
	}
}

// nextDue returns the task whose time has passed first.
func (m *Machine) nextDue(spareBefore int64) (first *Task) {
	for _, t := range m.live {
		at := t.due()
		if at == 0 || at > m.now || t.State == Running && at <= spareBefore {
			continue
		}
		if first == nil || cmp.Or(cmp.Compare(at, first.due()), byID(t, first)) < 0 {
			first = t
		}
	}
	return first
}

// due is when something happens to the task by itself; 0: never.
func (t *Task) due() int64 {
	at := t.unstartedBy()
	at = sooner(at, t.alive.againAt)
	if t.parked && t.deferral != nil {
		at = sooner(at, t.deferral.from)
	}
	switch {
	case t.spec != nil:
		return 0
	case t.State == Running || t.State == Stopping:
		return t.Deadline
	case t.parked && t.firstTimer() != nil:
		return sooner(sooner(at, t.wakeAt), t.firstTimer().until)
	case t.parked:
		return sooner(at, t.wakeAt)
	case t.State == Scheduled && len(t.pending) == 0 && !t.heldBack && (at == 0 || t.Eligible < at):
		return t.Eligible
	case t.State == Scheduled, t.State == Ready:
		return at
	}
	return 0
}

// unstartedBy is when a task that is not running then ends; 0: never.
func (t *Task) unstartedBy() int64 {
	if t.Of != 0 {
		return t.Until // however often it has started
	}
	if t.started {
		return t.LimitAt
	}
	return sooner(t.Expires, t.LimitAt)
}

// sooner returns the first of two times; 0 is never.
func sooner(a, b int64) int64 {
	if a == 0 || b == 0 {
		return a + b
	}
	return min(a, b)
}

// forget drops idempotency keys, clients and workers that are no longer needed.
func (m *Machine) forget() {
	if m.level < 6 {
		m.expireRequests(len(m.requests))
	}
	for id, c := range m.clients {
		if idle := c.used + keepClient; idle+(minute-idle%minute)%minute <= m.now { // at the next full minute
			delete(m.clients, id)
		}
	}
	for name, w := range m.workers {
		if w.Seen+keepWorker <= m.now && m.sessionOf(name) == nil {
			delete(m.workers, name)
		}
	}
}
