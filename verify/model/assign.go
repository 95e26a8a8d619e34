package model

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

func (m *Machine) assign(c *fsmpb.Assign) Result {
	s := m.sessions[c.GetSession()]
	if s == nil {
		return Result{Outcome: "NO_SESSION"}
	}
	m.applyPendingCancelsEarly()
	return Result{Outcome: "ACCEPTED", Got: append(m.startTarget(s), m.startTasks(s, int(c.GetN()))...)}
}

// startTasks assigns up to n tasks to a session, each time choosing the first task that may start
// there (S9). A task that has crashed crashesBeforeSolo times must run alone, so only an empty session
// takes it. To become empty, one busy session stops taking tasks, while the other sessions continue
// with the next tasks.
func (m *Machine) startTasks(s *session, n int) []Grant {
	var grants []Grant
	for first := true; len(grants) < n; first = false {
		held := m.heldTasks(s)
		// Tasks that belong to a broadcast (Of != 0) take no slot.
		busy := m.countStuckSlots(s)
		for _, t := range held {
			if t.Of == 0 {
				busy++
			}
		}
		if s.draining || m.workers[s.worker].Drained || busy >= s.slots || slices.ContainsFunc(held, func(t *Task) bool { return t.Alone }) {
			break
		}
		if first {
			m.wakeReserved(s, min(n, s.slots-busy))
		}
		solo := m.nextTask(s, func(t *Task) bool { return t.Crashes >= crashesBeforeSolo })
		mayStart := m.startFilter(s)
		t := m.nextTask(s, mayStart)
		if len(held) == 0 || solo == nil {
			s.clearing = false
		}
		if s.clearing {
			break
		}
		if solo != nil && m.level >= 4 {
			solo = m.nextSoloTask(s, mayStart)
		}
		switch {
		case solo == nil || (t != nil && m.startsBefore(s, t, solo)):
		case len(held) == 0:
			t = solo
		case !m.hasSessionEmptyingForSolo(solo.Queue):
			s.clearing = true
			return grants
		}
		if t == nil {
			break
		}
		if !m.mayContinueIf(t.ID, Change.startedOrExpired) {
			break
		}
		if expiry := t.expiryTime(); expiry != 0 && expiry <= m.now { // expired, but no tick has processed it yet
			m.expire(t)
			continue
		}
		if t.isChild && slices.ContainsFunc(append([]*Task{t}, m.waitingAncestors(t)...), func(o *Task) bool { return o.isChild && m.reconcileChild(o.ID) }) {
			continue
		}
		m.chargeStart(s, t, mayStart)
		m.takeTurn(s, t, mayStart)
		m.checkReserved(s, t)
		m.startAttempt(s, t)
		m.throttleAfterStart(t)
		if t.ID == s.reservedTask {
			s.clearReservation()
		}
		grants = append(grants, Grant{t.ID, t.Fence})
	}
	return grants
}

// nextSoloTask returns the next task that must run alone in a session, or nil. Such a task
// qualifies only if it comes before all the other tasks of its queue that may start.
func (m *Machine) nextSoloTask(s *session, mayStart func(*Task) bool) (best *Task) {
	for _, q := range s.queues {
		solo := m.nextTask(s, func(t *Task) bool { return t.Queue == q.GetQueue() && t.Crashes >= crashesBeforeSolo })
		other := m.nextTask(s, func(t *Task) bool { return t.Queue == q.GetQueue() && mayStart(t) })
		if solo != nil && (other == nil || m.precedesInQueue(solo, other)) && (best == nil || m.startsBefore(s, solo, best)) {
			best = solo
		}
	}
	return best
}

// nextTask returns the matching task that a session would start next, or nil. It first picks the
// first task of each lane, which is a group of tasks that start in order. It then picks the first
// of these in each queue, and finally the first among the queues.
func (m *Machine) nextTask(s *session, match func(*Task) bool) *Task {
	return m.nextTaskWith(s, match, func(t *Task, running runningCounts) bool { return m.canStart(s, t, running) })
}

// nextTaskWith is nextTask with a custom check in place of Machine.canStart.
func (m *Machine) nextTaskWith(s *session, match func(*Task) bool, canStart func(*Task, runningCounts) bool) (best *Task) {
	heads := make(map[lane]*Task)
	running, keyHeads := m.countRunning(), m.firstTaskPerKey()
	for _, t := range m.live {
		if t.State != Ready || t.Of != 0 || !match(t) || m.awaitsCancel(t.ID) || m.waitsForEarlierTaskOfKey(t, keyHeads) {
			continue
		}
		in := m.startOrderLane(t)
		if head := heads[in]; (head == nil || m.comesAfterInLane(head, t)) && canStart(t, running) {
			heads[in] = t
		}
	}
	queueHeads := make(map[string]*Task)
	for _, t := range heads {
		if o := queueHeads[t.Queue]; o == nil || m.precedesInQueue(t, o) {
			queueHeads[t.Queue] = t
		}
	}
	for _, q := range s.queues {
		if t := queueHeads[q.GetQueue()]; t != nil && (best == nil || m.startsBefore(s, t, best)) {
			best = t
		}
	}
	return best
}

// comesAfterInLane reports whether b starts after a. Both must be in the same lane, which is a
// group of tasks that start in order.
func (m *Machine) comesAfterInLane(b, a *Task) bool {
	if m.queues[a.Queue].settings.GetShare() {
		return byEligibleTime(a, b) < 0
	}
	return m.precedesInQueue(a, b)
}

// precedesInQueue reports whether a comes before b in their queue. The order is by priority, then
// by eligible time, then by id. With ageing, one step of priority is worth a fixed waiting time, so
// a task that is older by at least that time comes first. In a queue with fair sharing, the next
// turn of the task's key replaces the eligible time.
func (m *Machine) precedesInQueue(a, b *Task) bool {
	if m.queues[a.Queue].settings.GetShare() {
		return cmp.Or(cmp.Compare(b.Priority, a.Priority), m.keyTurn(a).compare(m.keyTurn(b)), byID(a, b)) < 0
	}
	if step := m.queues[a.Queue].settings.GetAgeing(); step > 0 && a.Priority != b.Priority {
		ahead := int64(a.Priority-b.Priority)*step + b.Eligible - a.Eligible
		return ahead > 0 || (ahead == 0 && a.Eligible < b.Eligible)
	}
	return cmp.Or(cmp.Compare(b.Priority, a.Priority), byEligibleTime(a, b)) < 0
}

func byEligibleTime(a, b *Task) int { return cmp.Or(cmp.Compare(a.Eligible, b.Eligible), byID(a, b)) }

// startsBefore reports whether a session starts a before b. If its queues have different weights,
// their shares decide between queues. Otherwise the aged priority decides, and then the eligible
// time.
func (m *Machine) startsBefore(s *session, a, b *Task) bool {
	switch {
	case a.Queue == b.Queue:
		return m.precedesInQueue(a, b)
	case s.shares.virtualTimes != nil:
		return s.shares.comesFirst(s.queues, a.Queue, b.Queue)
	}
	return cmp.Or(cmp.Compare(m.agedPriority(b), m.agedPriority(a)), byEligibleTime(a, b)) < 0
}

// agedPriority returns a task's priority, raised by one for each full ageing interval that it has
// waited.
func (m *Machine) agedPriority(t *Task) int64 {
	if step := m.queues[t.Queue].settings.GetAgeing(); step > 0 {
		return int64(t.Priority) + (m.now-t.Eligible)/step
	}
	return int64(t.Priority)
}

// hasSessionEmptyingForSolo reports whether a session that serves the queue has stopped taking tasks so
// that a task can run alone in it.
func (m *Machine) hasSessionEmptyingForSolo(queue string) bool {
	for _, s := range m.sessions {
		if s.clearing && s.serves(queue) {
			return true
		}
	}
	return false
}

func (s *session) serves(queue string) bool {
	return slices.ContainsFunc(s.queues, func(q *fsmpb.QueueWeight) bool { return q.GetQueue() == queue })
}

// canStart reports whether the queue, labels and limits allow a session to start a ready task, once
// the resources that the task needs are free.
func (m *Machine) canStart(s *session, t *Task, running runningCounts) bool {
	q := m.queues[t.Queue]
	if !s.serves(t.Queue) || q.paused || m.isQueueHeld(q) || m.stoppedForOverfilling[q.name] != nil || m.waitsForCapacity(t) || m.avoidsSession(t, s) {
		return false
	}
	if !m.hasSlotFor(s, t.Queue) || !m.kindAllowsStart(t) {
		return false
	}
	return s.hasLabels(t.Require) && m.usableResources(s).covers(t.needs) && s.caps.canRun(t) && running.hasCapacity(m, q, t.Key) &&
		m.allowRate(q, false) && m.allowKeyRate(q, t.Key, false) && ((t.ID == s.reservedTask && t.Crashes < crashesBeforeSolo) || !m.isLastStartReserved(s, q, running))
}

// startAttempt starts an attempt with the next fencing token (S6). If an earlier attempt was lost
// with its session, its worker can no longer complete it.
func (m *Machine) startAttempt(s *session, t *Task) {
	m.checkStart(s, t)
	m.touch(t)
	m.checkOverlap(t)
	m.assignGPUs(s, t)
	if t.Of == 0 {
		m.allowRate(m.queues[t.Queue], true)
		m.allowKeyRate(m.queues[t.Queue], t.Key, true)
		m.takeKindToken(t)
	}
	m.lastFence++
	t.clearAttempt()
	t.State = Running
	t.Fence = m.lastFence
	t.Session = s.id
	t.Worker = s.worker
	t.Boot = s.boot
	t.Started, t.Deadline = m.now, m.now+t.Timeout
	if t.Of != 0 {
		t.Deadline = min(t.Deadline, t.Until)
	}
	t.Deadline = earliest(t.Deadline, t.deadline())
	// A task that belongs to a broadcast never runs alone, because it cannot move to another
	// worker.
	t.Alone = t.Crashes >= crashesBeforeSolo && t.Of == 0
	t.SelfFence = m.queues[t.Queue].settings.GetSelfFence()
	t.Supervised = s.supervises
	m.followQueuePolicy(t)
	t.Attempts++
	t.started = true
	// If the task already has child tasks at its first attempt, it was retried manually. From
	// feature level 5 on, those children are resumed now.
	if m.level >= 5 && t.Attempts == 1 {
		for _, w := range t.calls() {
			m.scheduleReconcile(w.task, t.ID)
		}
	}
	if t.Attempts == 1 {
		m.revisitFailedChildren(t)
	}
}

// followQueuePolicy gives a starting task the current retry settings of its queue, where the task has none
// of its own. The attempt that starts is allowed in any case.
func (m *Machine) followQueuePolicy(t *Task) {
	settings := m.queues[t.Queue].settings
	if t.FollowsAttempts {
		t.MaxAttempts = max(pickOption(nil, settings.MaxAttempts, 3), t.Failures+1)
	}
	if t.FollowsBackoffBase {
		t.BackoffBase = pickOption(nil, settings.BackoffBase, second)
	}
	if t.FollowsBackoffMax {
		t.BackoffMax = inheritedBackoffMax(t.BackoffBase, !t.FollowsBackoffBase, settings)
	}
}

// inheritedBackoffMax returns the longest retry delay of a task that has not set one, from feature level 8
// on. It is at least the first delay, unless the task takes that from a queue which sets a longest delay.
func inheritedBackoffMax(base int64, isOwnBase bool, settings *fsmpb.QueueSettings) int64 {
	longest := pickOption(nil, settings.BackoffMax, 10*minute)
	if isOwnBase || settings.BackoffMax == nil {
		return max(longest, base)
	}
	return longest
}
