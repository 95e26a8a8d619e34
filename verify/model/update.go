package model

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// This file models updates of waiting tasks, and retries with changes (docs/guides/updating.md).

// The actions of a sweep.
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

// sweepWithChange updates or retries the tasks that match at its log index, in the order of their
// ids.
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
	case m.checkHistoryMove(t, c, token) != "":
		return m.checkHistoryMove(t, c, token)
	case pickOption(c.Queue, nil, t.Queue) != t.Queue && !m.fitsAfterChange(t, c):
		return "QUEUE_FULL"
	}
	return "ACCEPTED"
}

// checkHistoryMove returns the reason why a token may not move a task's history to another queue,
// or "" if it may (S38).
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

// acceptsChange reports whether a change is possible for a task, regardless of its state.
// Broadcasts and targets accept none, and an encrypted payload is bound to its queue.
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
	m.retryTask(t, immediately)
	m.applyChange(t, c)
	if keepStart {
		m.applyChange(t, &fsmpb.Change{RunAt: due})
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
		m.ensureQueue(to)
		m.markQueueUsed(to)
		t.Queue, t.displaced = to, true
		t.clearAttempt() // a lost attempt cannot be reclaimed after a move
		if m.level >= 5 && t.Key != "" {
			m.updateNestingRecursively(t)
		}
	}
	t.Priority, t.Timeout = pickOption(c.Priority, nil, t.Priority), pickOption(c.Timeout, nil, t.Timeout)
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

// changeChild applies the changes of a bulk retry to a finished child, except for a start time.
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
		m.ensureQueue(to)
		m.markQueueUsed(to)
		t.Queue, t.displaced = to, true
	}
	t.Priority, t.Timeout = pickOption(c.Priority, nil, t.Priority), pickOption(c.Timeout, nil, t.Timeout)
	t.MaxAttempts = pickOption(c.MaxAttempts, nil, t.MaxAttempts)
	t.Failures = min(t.Failures, t.MaxAttempts)
	return true
}
