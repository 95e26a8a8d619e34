package model

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// A target is a broadcast's task for one worker (Of, For). Only that worker gets it, until the
// deadline (Until), in a slot of its own. The queue's limits do not apply.

// addTarget makes a worker a target, with the broadcast's options.
func (m *Machine) addTarget(t *Task, worker string) {
	m.lastTask++
	m.touch(t)
	t.broadcast.targeted = true
	target := &Task{
		ID: m.lastTask, Generation: 1, State: Ready, Of: t.ID, For: worker, Until: t.Until,
		Queue: t.Queue, Kind: t.Kind, ContentType: t.ContentType, Payload: t.Payload, Program: t.Program, Maker: t.Maker, Priority: t.Priority, Timeout: t.Timeout, MaxAttempts: t.MaxAttempts,
		BackoffBase: t.BackoffBase, BackoffMax: t.BackoffMax, Retain: t.Retain, Submitted: m.now, Eligible: m.now,
	}
	m.put(target)
	m.touch(target)
}

// join makes a worker that attaches, or has other labels now, a target of the broadcasts that
// accept late joiners: even if they have succeeded, but not after the deadline.
func (m *Machine) join(s *session) {
	if s.draining {
		return
	}
	waits := func(t *Task) bool {
		b := t.broadcast
		return b != nil && b.spec.GetLate() && (t.State == Running || t.State == Succeeded) && t.Until > m.now &&
			s.has(b.spec.GetSelector()) && s.can.runs(t) && m.mayReceive(s, t) && !b.targetsTrimmed() && !m.hasTarget(t, s.worker)
	}
	for _, t := range m.all.sorted(waits, func(a, b *Task) int { return cmp.Or(cmp.Compare(a.Until, b.Until), byID(a, b)) }) {
		m.addTarget(t, s.worker)
	}
}

// hasTarget reports whether a worker has, or will have, a target.
func (m *Machine) hasTarget(t *Task, worker string) bool {
	return slices.Contains(t.broadcast.audience, worker) ||
		slices.ContainsFunc(m.targetsOf(t.ID), func(o *Task) bool { return o.For == worker })
}

// startTarget gives a session the next target of its worker, however many slots are in use, but
// only one at a time and not beside a task that runs alone.
func (m *Machine) startTarget(s *session) []Grant {
	for t := m.nextTarget(s); t != nil; t = m.nextTarget(s) {
		if !m.mayContinueIf(t.ID, Change.startedOrExpired) {
			return nil
		}
		if t.Until > m.now {
			m.startAttempt(s, t)
			return []Grant{{t.ID, t.Fence}}
		}
		m.expire(t) // due, only not yet ticked
	}
	return nil
}

// nextTarget returns the worker's next target: by priority, without ageing, then by place.
func (m *Machine) nextTarget(s *session) (next *Task) {
	for _, t := range m.live {
		if t.held() && t.Session == s.id && (t.Of != 0 || t.Alone) {
			return nil
		}
		if t.Of != 0 && t.For == s.worker && t.State == Ready && !m.queues[t.Queue].paused && s.can.runs(t) && m.mayReceive(s, t) && !m.awaitsCancel(t.ID) &&
			(next == nil || cmp.Or(cmp.Compare(next.Priority, t.Priority), byPlace(t, next)) < 0) {
			next = t
		}
	}
	if s.draining {
		return nil
	}
	return next
}

// expire cancels a task that has not started in time, or a target that is not done in time.
func (m *Machine) expire(t *Task) {
	switch {
	case t.unstartedBy() == t.LimitAt:
		m.finish(t, Dead, "deadline")
	case t.Of == 0:
		m.finish(t, Cancelled, "expired")
	case m.sessionOf(t.For) == nil:
		m.finish(t, Cancelled, "gone")
	default:
		m.finish(t, Cancelled, "deadline")
	}
}

// retryOutcome returns why an ended task cannot be retried: an unfinished task holds its key, or
// that of its broadcast, which would open again; or the broadcast is being cancelled or removed.
func (m *Machine) retryOutcome(t *Task) string { return m.retryOutcomeWith(t, nil, 0) }

// retryOutcomeWith is the same for a retry that changes the task, unless c is nil.
func (m *Machine) retryOutcomeWith(t *Task, c *fsmpb.Change, by uint64) string {
	return m.retryOutcomeOf(t, t.steps, c, by)
}

// retryOutcomeOf is retryOutcomeWith for a retry that keeps these steps.
func (m *Machine) retryOutcomeOf(t *Task, kept []step, c *fsmpb.Change, by uint64) string {
	lives := t
	if t.Of != 0 {
		lives = m.tasks[t.Of]
	}
	switch {
	case t.State != Dead && t.State != Cancelled:
		return "NOT_TERMINAL"
	case t.ReplacedBy != 0:
		return "OUTDATED"
	case c != nil && !t.accepts(c):
		return "NOT_CHANGEABLE"
	case m.missesResult(kept):
		return "RESULT_GONE"
	case lives.State == Stopping:
		return "NOT_TERMINAL"
	case lives.broadcast != nil && lives.broadcast.targetsTrimmed():
		return "FORGOTTEN"
	case (lives.State == Dead || lives.State == Cancelled) && m.holder(lives.Unique) != nil:
		return "UNIQUE_KEY_TAKEN"
	case m.distrust(t, c, by) != "":
		return m.distrust(t, c, by)
	case (lives.State == Dead || lives.State == Cancelled) && !m.fitsAfter(lives, c):
		return "QUEUE_FULL"
	}
	return "ACCEPTED"
}

// retryTarget opens the broadcast of a retried target again if it had ended without success.
func (m *Machine) retryTarget(target *Task) {
	t := m.tasks[target.Of]
	target.Until = m.now + t.broadcast.patience
	switch t.State {
	case Running:
		target.Until = t.Until
	case Dead, Cancelled:
		m.startGeneration(t)
		t.State, t.started, t.Started = Running, true, m.now
		t.Until, t.Deadline = target.Until, target.Until
	}
	m.touch(t)
}

// discard removes the record of an ended task; with a broadcast also those of its targets.
func (m *Machine) discard(t *Task) {
	for _, target := range m.targetsOf(t.ID) {
		m.clearDeadlines(target.blobs()...)
		m.drop(target)
	}
	m.clearDeadlines(t.blobs()...)
	m.drop(t)
}

// trimmable reports whether retention may remove a record: a target's goes with its
// broadcast's, and that one's when all targets have ended.
func (m *Machine) trimmable(t *Task) bool { return t.Terminal() && t.Of == 0 && m.idle(t) }

// heldByBroadcast reports whether an ended task cannot be deleted, alone or with its targets.
func (m *Machine) heldByBroadcast(t *Task) bool {
	if t.Of != 0 || !m.idle(t) {
		return true
	}
	for _, target := range m.targetsOf(t.ID) {
		if m.awaited(target.ID) {
			return true
		}
	}
	return m.awaited(t.ID)
}
