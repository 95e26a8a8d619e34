package model

import (
	"maps"
	"slices"
)

// This file models child tasks from feature level 5 on (docs/guides/workflows.md). A change
// cascades to all descendants within one entry, unless FollowCascades sets a limit.

// findCallWait returns the wait with which the unfinished task caller waits for a child, or nil.
func (m *Machine) findCallWait(caller, child uint64) *wait {
	if t := m.tasks[caller]; t != nil && !t.Terminal() {
		for _, w := range t.waits {
			if w.task == child {
				return w
			}
		}
	}
	return nil
}

// isAwaited reports whether t's parent waits for t, and not merely for t to stop.
func (m *Machine) isAwaited(t *Task) bool {
	w := m.findCallWait(t.Follows, t.ID)
	return w != nil && !m.tasks[t.Follows].precedesCancellation(w)
}

// waitingAncestors returns the tasks that wait for t, directly or indirectly, nearest first.
func (m *Machine) waitingAncestors(t *Task) (callers []*Task) {
	for m.findCallWait(t.Follows, t.ID) != nil {
		t = m.tasks[t.Follows]
		callers = append(callers, t)
	}
	return callers
}

// updateNesting decides whether a child task is nested, which means that a started ancestor has the
// same queue and concurrency key. In an ordered queue, a nested child runs as part of that ancestor
// instead of waiting behind it.
func (m *Machine) updateNesting(t *Task) {
	if m.level < 5 || !t.isChild {
		return
	}
	nested := slices.ContainsFunc(m.waitingAncestors(t), func(c *Task) bool { return c.orderKey() == t.orderKey() && (c.Attempts > 0 || c.onlyCompensates()) })
	t.displaced = t.displaced || nested != t.nested
	t.nested, t.nestingKnown = nested, true
}

// updateNestingRecursively calls updateNesting for t immediately, and for its descendants after the
// command.
func (m *Machine) updateNestingRecursively(t *Task) {
	m.updateNesting(t)
	for _, w := range t.calls() {
		m.scheduleReconcile(w.task, m.pendingReconciles[w.task])
	}
}

// abandonChild schedules the cancellation of a child for which its parent no longer waits.
func (m *Machine) abandonChild(child uint64) {
	if m.level < 5 {
		m.pendingActions = append(m.pendingActions, pendingAction{"cancel", child})
	} else {
		m.scheduleReconcile(child, 0)
	}
}

// scheduleReconcile arranges for a child task to be compared with its parent after the current
// command, and to be cancelled or resumed as needed. resumedBy is the parent that resumes the
// child, or 0.
func (m *Machine) scheduleReconcile(child, resumedBy uint64) {
	m.pendingReconciles[child] = resumedBy
	m.pendingActions = append(m.pendingActions, pendingAction{"review", child})
}

// reconcileChild compares a child task with its parent, and cancels or resumes the child as needed.
// It does nothing and returns false unless scheduleReconcile has requested that for the child.
func (m *Machine) reconcileChild(id uint64) bool {
	resumedBy, due := m.pendingReconciles[id]
	if due {
		m.reconcilesLeft--
	}
	delete(m.pendingReconciles, id)
	t, w := m.tasks[id], m.findCallWait(resumedBy, id)
	switch active := t != nil && !t.Terminal() && !t.isCancelling(); {
	case !due:
	case m.inheritsKill(t):
		m.stopWithoutCompensating(t, Cancelled, "caller")
	case active && !m.isWanted(t):
		if !m.sendCancelSignal(t) {
			m.cancelOne(id, "caller")
		}
	case active:
		m.updateNestingRecursively(t)
	case w == nil && resumedBy != 0 && t != nil:
		m.finishUndoing(t)
	case w == nil:
	case m.tasks[resumedBy].precedesCancellation(w) && t != nil && !t.Terminal():
		m.cancelKilledAttempt(t, "caller")
	case m.tasks[resumedBy].precedesCancellation(w) && m.reviveCutOffChild(t):
	case m.tasks[resumedBy].precedesCancellation(w) && m.reviveForCompensation(t):
		m.cancelOne(id, "caller")
	case !m.tasks[resumedBy].precedesCancellation(w) && m.tasks[resumedBy].Attempts == 0:
	case m.tasks[resumedBy].precedesCancellation(w) || t == nil || t.State == Succeeded || m.hasMissingResult(t.steps):
		before := m.fireTimersBeforeStep(m.tasks[resumedBy])
		m.deliverChildResult(m.tasks[resumedBy], w)
		m.wakeIfNeeded(m.tasks[resumedBy], before)
	case t.isCancelling():
		w.resume = true
	case !t.isChild || m.involvesOrderedQueue(m.tasks[resumedBy], t.Queue) || m.hasCapacityAtDepth(t.Queue, t.nestingDepth(), queueLoad{1, m.weight(t)}):
		w.resume = false
		m.retryTask(t, false)
	default:
		m.touch(t)
		w.resume, t.deferral = false, &deferral{queue: t.Queue, bytes: m.weight(t)}
	}
	if due && t != nil && m.level >= 8 && t.isCancelling() {
		m.updateNestingRecursively(t)
	}
	return due
}

// reconcilePendingChildren runs during a tick. It calls reconcileChild for the child tasks that
// still have to be compared with their parents, newest first.
func (m *Machine) reconcilePendingChildren() {
	for len(m.pendingReconciles) > 0 && m.reconcilesLeft > 0 {
		m.reconcileChild(slices.Max(slices.Collect(maps.Keys(m.pendingReconciles))))
	}
}

// siblings returns the other unfinished tasks of t's fan-out, ordered by id. Admitted tasks count
// towards the fan-out's concurrency limit, and held tasks wait for admission.
func (m *Machine) siblings(t *Task) (admitted, held []*Task) {
	for _, o := range m.live {
		switch {
		case o == t || o.Terminal() || o.fanOutLimit == 0 || o.Follows != t.Follows || o.fanOut != t.fanOut:
		case o.heldBack:
			held = append(held, o)
		default:
			admitted = append(admitted, o)
		}
	}
	return admitted, held
}

// mustWaitInFanOut reports whether a new or retried child must be held back because of its
// fan-out's concurrency limit.
func (m *Machine) mustWaitInFanOut(t *Task) bool {
	if t.fanOutLimit == 0 {
		return false
	}
	admitted, held := m.siblings(t)
	return len(admitted) >= t.fanOutLimit || len(held) > 0
}

// nextChildToAdmitOrHold returns the next child task to change so that the oldest children of each
// fan-out fill its concurrency limit. That is either a held-back child that may now run, or a
// younger child that must first be held back to make room for it. It returns nil if no change is
// needed.
func (m *Machine) nextChildToAdmitOrHold() *Task {
	for _, t := range m.live {
		if !t.heldBack || t.fanOutLimit == 0 {
			continue
		}
		admitted, held := m.siblings(t)
		if len(held) > 0 && held[0].ID < t.ID {
			continue
		}
		if len(admitted) < t.fanOutLimit {
			return t
		}
		for _, o := range slices.Backward(admitted) {
			if o.ID > t.ID && o.isWaiting() && o.Attempts == 0 {
				return o
			}
		}
	}
	return nil
}

// rebalanceFanOuts admits the oldest children of each fan-out, up to its concurrency limit.
func (m *Machine) rebalanceFanOuts() {
	for t := m.nextChildToAdmitOrHold(); t != nil && m.fanOutChangesLeft > 0; t = m.nextChildToAdmitOrHold() {
		m.fanOutChangesLeft--
		m.touch(t)
		t.heldBack = !t.heldBack
		if t.heldBack {
			t.State = Scheduled
		} else if t.Eligible <= m.now {
			t.Eligible = m.now
			m.makeReady(t)
		}
	}
}

// migrateFanOutLimits runs when the cluster reaches feature level 5. It copies the name and the
// concurrency limit of each fan-out from the parent's waits to the child tasks themselves.
func (m *Machine) migrateFanOutLimits() {
	for _, caller := range m.all {
		calls := caller.calls()
		for _, s := range caller.steps {
			if s.wait != nil && s.error != "" && s.fence == 0 && caller.State != Succeeded {
				calls = append(calls, s.wait)
			}
		}
		for _, w := range calls {
			if t := m.tasks[w.task]; t != nil {
				t.fanOut, t.fanOutLimit = w.group, w.limit
			}
		}
	}
}
