package model

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// This file models updates of waiting tasks, and retries with changes (docs/guides/updating.md).

// The actions that a bulk operation (a sweep) can apply to the tasks that match its filter.
const (
	sweepCancel = iota
	sweepUpdate
	sweepRetry
)

func (m *Machine) updateTasks(c *fsmpb.Update) Result {
	r := Result{Outcome: "ACCEPTED"}
	for _, id := range c.GetTasks() {
		t, outcome := m.ensureTaskRecord(id), m.missingTaskOutcome(id)
		if t != nil {
			outcome = m.updateOutcome(t, c.GetChange(), m.caller.number())
		}
		if outcome == "ACCEPTED" {
			m.applyChange(t, c.GetChange())
		}
		r.Outcomes = append(r.Outcomes, outcome)
	}
	return r
}

// sweepWithChange starts a bulk update or retry. It covers the tasks that match the filter when the
// command is applied, in the order of their ids.
func (m *Machine) sweepWithChange(c *fsmpb.Sweep) Result {
	matched := m.all.sorted(func(t *Task) bool { return m.matches(t, c.GetWhat()) }, byID)
	m.lastSweep++
	s := &Sweep{ID: m.lastSweep, Started: m.now, Matched: uint64(len(matched))}
	m.sweeps = append(m.sweeps, s)
	m.addBulkOp(&bulkOperation{kind: bulkSweep, remaining: idsOf(matched), sweep: s, action: c.GetAction(), change: c.GetChange(), token: m.caller.number(), dependents: c.GetDependents()})
	if c.GetAction() == sweepRetry {
		m.continueDependents()
	}
	s.spansEntries = s.Finished == 0
	return Result{Outcome: "ACCEPTED", IDs: []uint64{s.ID}, Count: s.Matched}
}

func (m *Machine) updateOutcome(t *Task, c *fsmpb.Change, token uint64) string {
	switch {
	case !t.isWaiting(), !t.acceptsChange(c), t.suspended && (c.Delay != nil || c.RunAt != 0):
		return "NOT_CHANGEABLE"
	case m.startsTooLate(c, t.expiryTime()):
		return "NEVER_RUNS"
	case m.checkHistoryMove(t, c, token) != "":
		return m.checkHistoryMove(t, c, token)
	case pickOption(c.Queue, nil, t.Queue) != t.Queue && !m.fitsAfterChange(t, c):
		return "QUEUE_FULL"
	}
	return "ACCEPTED"
}

// startsTooLate reports whether a change postpones a task to a limit, or beyond it. From feature level 8
// on, such a change is rejected. A limit of 0 means none.
func (m *Machine) startsTooLate(c *fsmpb.Change, limit int64) bool {
	start := max(c.GetRunAt(), m.now+c.GetDelay())
	return m.level >= 8 && limit != 0 && start > m.now && start >= limit
}

// retryStartsTooLate is startsTooLate for a retry, from which the task's deadline counts again.
func (m *Machine) retryStartsTooLate(t *Task, c *fsmpb.Change) bool {
	return t.deadline() != 0 && m.startsTooLate(c, m.now+t.timeLimit)
}

// checkHistoryMove checks that a token may move a task to another queue together with the task's
// recorded steps and signals (S38). It returns the outcome that rejects the move, or "".
func (m *Machine) checkHistoryMove(t *Task, c *fsmpb.Change, moverNumber uint64) string {
	if m.level < 5 || c == nil || pickOption(c.Queue, nil, t.Queue) == t.Queue {
		return ""
	}
	to := c.GetQueue()
	guarded := m.queues[to] != nil && m.queues[to].settings.GetRequireSignalRole()
	has := func(tok *Token, role string) bool { return tok != nil && tok.hasRole(role, to) }
	for _, s := range t.steps {
		if guarded && s.sender != "" && !has(m.tokens[s.sender], "signal") {
			return "UNTRUSTED_SIGNAL"
		}
	}
	mover := m.tokenByNumber(moverNumber)
	if moverNumber == 0 || !t.isWorkflow() || has(mover, "work") || (has(mover, "operate") && (!guarded || has(mover, "signal"))) {
		return ""
	}
	return "UNTRUSTED_STEPS"
}

// acceptsChange reports whether an update can apply to a task, regardless of the task's state.
// Broadcasts and their per-worker tasks cannot be updated. A task with an encrypted payload cannot
// move to another queue.
func (t *Task) acceptsChange(c *fsmpb.Change) bool {
	bound := t.ContentType == "application/vnd.taskraft.sealed"
	return t.broadcast == nil && t.Of == 0 && (!bound || pickOption(c.Queue, nil, t.Queue) == t.Queue)
}

// fitsAfterChange reports whether the task's queue after the change has capacity for it as an
// additional task.
func (m *Machine) fitsAfterChange(t *Task, c *fsmpb.Change) bool {
	queue, size := t.Queue, len(t.Payload)
	if c != nil {
		queue = pickOption(c.Queue, nil, queue)
	}
	if c != nil && c.Payload != nil {
		size = len(c.Payload) + totalBlobSize(c.PayloadBlob) - totalBlobSize(t.PayloadBlob)
	}
	if m.level >= 5 {
		size += m.weight(t) - len(t.Payload)
	}
	return m.chargeLoad(make(queueLoads), queue, queueLoad{1, size}) == ""
}

// retryWith retries a task, and applies a change, which may be nil. With keep_start, a task that
// has had no attempt keeps its start time, unless that time has passed or the change sets another.
func (m *Machine) retryWith(t *Task, immediately bool, c *fsmpb.Change) {
	due := t.Eligible
	keepStart := c.GetKeepStart() && c.Delay == nil && c.RunAt == 0 && t.Attempts == 0 && due > m.now
	onlyUndoes := !immediately && !m.isWantedByParent(t)
	m.retryTaskWithTimes(t, immediately, c == nil || (c.Delay == nil && c.RunAt == 0))
	m.applyChange(t, c)
	if keepStart {
		m.applyChange(t, &fsmpb.Change{RunAt: due})
	}
	if onlyUndoes {
		m.cancelOne(t.ID, "caller")
	}
}

// applyChange sets the fields that c specifies, and no others (S29). c may be nil.
func (m *Machine) applyChange(t *Task, c *fsmpb.Change) {
	if c == nil {
		return
	}
	requireModelledFields(c.ProtoReflect(), 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11)
	m.touch(t)
	if to := pickOption(c.Queue, nil, t.Queue); to != t.Queue {
		m.move(t, to)
		t.clearAttempt() // a lost attempt cannot be reclaimed after a move
		if m.level >= 5 && t.Key != "" {
			m.updateNestingRecursively(t)
		}
	}
	t.changePriorityAndTimeout(c)
	t.FollowsAttempts = t.FollowsAttempts && c.MaxAttempts == nil
	t.MaxAttempts = max(pickOption(c.MaxAttempts, nil, t.MaxAttempts), t.Failures+1)
	if c.Payload != nil {
		input := t.Payload + t.PayloadBlob
		if m.level >= 5 && len(t.steps) > 0 && t.steps[0].kind == stepKindRestart {
			t.steps = slices.Clone(t.steps)
			s := &t.steps[0]
			input = s.result + s.blob
			s.result = string(c.Payload)
			s.blob = c.PayloadBlob
			s.contentType = pickOption(c.ContentType, nil, t.ContentType)
		}
		if m.level >= 5 && input != string(c.Payload)+c.PayloadBlob {
			t.Revision++
		}
		t.PayloadBlob = c.PayloadBlob
		t.Payload = string(c.Payload)
		t.Program = c.Program
		t.ContentType = pickOption(c.ContentType, nil, t.ContentType)
	}
	switch at := max(c.RunAt, m.now+c.GetDelay()); {
	case c.Delay == nil && c.RunAt == 0:
	case at > m.now:
		t.clearAttempt()
		t.Eligible, t.State = at, Scheduled
	default:
		t.Eligible = min(t.Eligible, m.now)
		if len(t.pendingParents) == 0 && !t.heldBack {
			t.State = Ready
		}
	}
}

func (t *Task) changePriorityAndTimeout(c *fsmpb.Change) {
	t.Priority, t.Timeout = pickOption(c.Priority, nil, t.Priority), pickOption(c.Timeout, nil, t.Timeout)
	t.HasDefaultTimeout = t.HasDefaultTimeout && c.Timeout == nil
}

// changeChild applies the new options of a bulk retry to a finished child task that is left for its
// parent to resume. It sets the queue, priority, timeout and maximum attempts, but no start time.
// It returns false if the child cannot be changed.
func (m *Machine) changeChild(t *Task, op *bulkOperation) bool {
	c := op.change
	if !t.acceptsChange(c) || m.checkHistoryMove(t, c, op.token) != "" {
		return false
	}
	m.touch(t)
	if t.deferral != nil {
		m.resumeDeferred(t)
	}
	if to := pickOption(c.Queue, nil, t.Queue); to != t.Queue {
		m.move(t, to)
	}
	t.changePriorityAndTimeout(c)
	t.FollowsAttempts = t.FollowsAttempts && c.MaxAttempts == nil
	t.MaxAttempts = pickOption(c.MaxAttempts, nil, t.MaxAttempts)
	t.Failures = min(t.Failures, t.MaxAttempts)
	return true
}
