package model

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// A target is a broadcast's task for one worker (see Task.Of and Task.For). Only that worker
// receives it, and only until the deadline in Task.Until. It runs in an extra slot, and the queue's
// limits do not apply to it.

// addTarget creates a broadcast's target for a worker. The target inherits the broadcast's options.
func (m *Machine) addTarget(t *Task, worker string) {
	m.lastTask++
	m.touch(t)
	t.broadcast.hadTargets = true
	target := &Task{
		ID: m.lastTask, Generation: 1, State: Ready, Of: t.ID, For: worker, Until: t.Until,
		Queue: t.Queue, Kind: t.Kind, ContentType: t.ContentType, Payload: t.Payload, Program: t.Program, Maker: t.Maker, Priority: t.Priority, Timeout: t.Timeout, MaxAttempts: t.MaxAttempts,
		BackoffBase: t.BackoffBase, BackoffMax: t.BackoffMax, Retain: t.Retain, Submitted: m.now, Eligible: m.now,
	}
	m.putTask(target)
	m.touch(target)
}

// joinBroadcasts creates targets for a worker that has attached or changed its labels, in the
// broadcasts that accept late joiners. That includes broadcasts that have already succeeded, but
// none whose deadline has passed.
func (m *Machine) joinBroadcasts(s *session) {
	if s.draining {
		return
	}
	accepts := func(t *Task) bool {
		b := t.broadcast
		return b != nil && b.spec.GetLate() && (t.State == Running || t.State == Succeeded) && t.Until > m.now &&
			s.hasLabels(b.spec.GetSelector()) && s.caps.canRun(t) && m.mayReceive(s, t) && !b.targetsTrimmed() && !m.hasTarget(t, s.worker)
	}
	for _, t := range m.all.sorted(accepts, func(a, b *Task) int { return cmp.Or(cmp.Compare(a.Until, b.Until), byID(a, b)) }) {
		m.addTarget(t, s.worker)
	}
}

// hasTarget reports whether the broadcast t already has a task for a worker, or is about to create
// one.
func (m *Machine) hasTarget(t *Task, worker string) bool {
	return slices.Contains(t.broadcast.audience, worker) ||
		slices.ContainsFunc(m.listTargets(t.ID), func(o *Task) bool { return o.For == worker })
}

// startTarget assigns the next broadcast task that is addressed to the session's worker, regardless
// of how many slots are in use. A session runs one such task at a time, and none alongside a task
// that runs alone.
func (m *Machine) startTarget(s *session) []Grant {
	for t := m.nextTarget(s); t != nil; t = m.nextTarget(s) {
		if !m.mayContinueIf(t.ID, Change.startedOrExpired) {
			return nil
		}
		if t.Until > m.now {
			m.startAttempt(s, t)
			return []Grant{{t.ID, t.Fence}}
		}
		m.expire(t) // expired, but no tick has processed it yet
	}
	return nil
}

// nextTarget returns the next broadcast task that is addressed to the session's worker, or nil. The
// order is by priority, without ageing, and then by eligible time.
func (m *Machine) nextTarget(s *session) (next *Task) {
	for _, t := range m.live {
		if t.isHeld() && t.Session == s.id && (t.Of != 0 || t.Alone) {
			return nil
		}
		if t.Of != 0 && t.For == s.worker && t.State == Ready && !m.queues[t.Queue].paused && s.caps.canRun(t) && m.mayReceive(s, t) && !m.awaitsCancel(t.ID) &&
			(next == nil || cmp.Or(cmp.Compare(next.Priority, t.Priority), byEligibleTime(t, next)) < 0) {
			next = t
		}
	}
	if s.draining {
		return nil
	}
	return next
}

// expire finishes a task that has passed its expiry or deadline while it was not running.
func (m *Machine) expire(t *Task) {
	switch {
	case t.expiryTime() == t.LimitAt && m.interruptLateSaga(t):
		m.awaitCompensation(t)
	case t.expiryTime() == t.LimitAt:
		m.finish(t, Dead, "deadline")
	case t.Of == 0:
		m.finish(t, Cancelled, "expired")
	case m.workerSession(t.For) == nil:
		m.finish(t, Cancelled, "gone")
	default:
		m.finish(t, Cancelled, "deadline")
	}
}

// retryOutcome returns "ACCEPTED", or the reason why a task cannot be retried. For example, an
// unfinished task may hold the task's unique key.
//
// Retrying a broadcast's per-worker task reopens the broadcast. That fails if the broadcast's
// unique key is taken, or if the broadcast is being cancelled or removed.
func (m *Machine) retryOutcome(t *Task) string { return m.retryOutcomeWith(t, nil, 0) }

// retryOutcomeWith is retryOutcome for a retry that applies the change c, which may be nil, on
// behalf of a token.
func (m *Machine) retryOutcomeWith(t *Task, c *fsmpb.Change, token uint64) string {
	return m.retryOutcomeForSteps(t, t.steps, c, token)
}

// retryOutcomeForSteps returns "ACCEPTED", or the reason why a task cannot be retried. The retry
// keeps only the steps in kept, and applies the change c, which may be nil, on behalf of a token.
func (m *Machine) retryOutcomeForSteps(t *Task, kept []step, c *fsmpb.Change, token uint64) string {
	owner := t
	if t.Of != 0 {
		owner = m.tasks[t.Of]
	}
	switch {
	case t.State != Dead && t.State != Cancelled:
		return "NOT_TERMINAL"
	case t.ReplacedBy != 0:
		return "OUTDATED"
	case c != nil && !t.acceptsChange(c):
		return "NOT_CHANGEABLE"
	case m.hasMissingResult(kept):
		return "RESULT_GONE"
	case owner.State == Stopping:
		return "NOT_TERMINAL"
	case owner.broadcast != nil && owner.broadcast.targetsTrimmed():
		return "FORGOTTEN"
	case (owner.State == Dead || owner.State == Cancelled) && !owner.isUnresolved() && m.uniqueKeyHolder(m.taskKey(owner)) != nil:
		return "UNIQUE_KEY_TAKEN"
	case m.checkHistoryMove(t, c, token) != "":
		return m.checkHistoryMove(t, c, token)
	case (owner.State == Dead || owner.State == Cancelled) && !m.fitsAfterChange(owner, c):
		return "QUEUE_FULL"
	}
	return "ACCEPTED"
}

// retryTarget sets the deadline of a retried target, and reopens its broadcast if that has finished
// without success.
func (m *Machine) retryTarget(target *Task) {
	t := m.tasks[target.Of]
	target.Until = m.now + t.broadcast.timeout
	switch t.State {
	case Running:
		target.Until = t.Until
	case Dead, Cancelled:
		m.startGeneration(t)
		t.State = Running
		t.started = true
		t.Started = m.now
		t.Until, t.Deadline = target.Until, target.Until
	}
	m.touch(t)
}

// discard deletes the record of a finished task. For a broadcast, it also deletes the targets.
func (m *Machine) discard(t *Task) {
	for _, target := range m.listTargets(t.ID) {
		m.clearDeadlines(target.blobs()...)
		m.dropRecord(target)
	}
	m.clearDeadlines(t.blobs()...)
	m.dropRecord(t)
}

// isTrimmable reports whether retention may remove a record. A target is removed only together with
// its broadcast, and a broadcast only after all its targets have finished.
func (m *Machine) isTrimmable(t *Task) bool { return t.Terminal() && t.Of == 0 && m.isQuiescent(t) }

// isDeletionBlocked reports whether a finished task cannot be deleted. That applies to:
//   - a broadcast's per-worker task
//   - a broadcast whose per-worker tasks are unfinished, or are still being created or changed
//   - a task that has pending dependents, or a broadcast whose per-worker tasks have some
func (m *Machine) isDeletionBlocked(t *Task) bool {
	if t.Of != 0 || !m.isQuiescent(t) {
		return true
	}
	for _, target := range m.listTargets(t.ID) {
		if m.hasPendingDependents(target.ID) {
			return true
		}
	}
	return m.hasPendingDependents(t.ID)
}
