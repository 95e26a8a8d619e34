package model

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// broadcast is the part of a task that makes it a broadcast: every matching worker carries it out.
// It is never assigned itself. Once open, it runs until its targets, or its deadline, decide it.
type broadcast struct {
	spec           *fsmpb.BroadcastSpec
	timeout        int64    // from the opening to the deadline
	audience       []string // pinned; they become targets at the end of entries
	hadTargets     bool     // it has had a target, so a search for its targets can find some
	removedTargets [2]int   // targets whose records retention has removed: acked, and not

	// What is being done to all targets, one after the other at the end of entries.
	cancelling, retrying bool
	remaining            []uint64 // targets that are not done yet; nil: none is
}

const defaultBroadcastTimeout = 10 * minute

// makeReady lets a task start whose time has come and whose parents have ended. A broadcast
// waits for no worker: it opens.
func (m *Machine) makeReady(t *Task) {
	m.touch(t)
	if t.State = Ready; t.broadcast == nil {
		return
	}
	if expiry := t.expiryTime(); expiry != 0 && expiry <= m.now { // it is due, and only a tick is missing
		m.finish(t, Cancelled, "expired")
		return
	}
	m.openBroadcast(t)
}

// openBroadcast fixes the audience. One that had targets in an earlier generation keeps
// them: those that did not succeed start anew.
func (m *Machine) openBroadcast(t *Task) {
	b := t.broadcast
	if b.timeout = b.spec.GetPatience(); b.timeout <= 0 {
		b.timeout = max(defaultBroadcastTimeout, 2*t.Timeout)
	}
	t.State, t.started, t.Started = Running, true, m.now
	t.Until = m.now + b.timeout
	t.Deadline = t.Until
	targets, _, _ := m.countTargets(t)
	if b.setAction(false, targets > 0); !b.retrying {
		b.audience = m.matchingWorkers(t)
	}
	switch matched := targets + len(b.audience); {
	case b.spec.GetLate(): // workers may still join
	case matched == 0:
		m.finishBroadcast(t, Dead, "no_targets")
	case matched < int(b.spec.GetRequire()):
		m.finishBroadcast(t, Dead, "too_few_targets")
	}
}

// matchingWorkers lists the workers of all sessions with the labels that can and may run the broadcast
// and whose process does not end, the oldest session first.
func (m *Machine) matchingWorkers(t *Task) (workers []string) {
	var all []*session
	for _, s := range m.sessions {
		if !s.draining && s.hasLabels(t.broadcast.spec.GetSelector()) && s.caps.canRun(t) && m.mayReceive(s, t) {
			all = append(all, s)
		}
	}
	slices.SortFunc(all, func(x, y *session) int { return cmp.Compare(x.id, y.id) })
	for _, s := range all {
		workers = append(workers, s.worker)
	}
	return workers
}

// hasLabels reports whether a session has all these labels.
func (s *session) hasLabels(labels []*fsmpb.Label) bool {
	return !slices.ContainsFunc(labels, func(l *fsmpb.Label) bool {
		v, ok := s.labels[l.GetKey()]
		return !ok || v != l.GetValue()
	})
}

// targetsTrimmed reports whether retention has begun to remove the targets. It is no longer known
// which workers had one, so none joins and nothing is retried.
func (b *broadcast) targetsTrimmed() bool { return b.removedTargets != [2]int{} }

// listTargets returns the targets of a broadcast whose records are there, by id.
func (m *Machine) listTargets(id uint64) []*Task {
	return m.all.sorted(func(t *Task) bool { return t.Of == id }, byID)
}

// countTargets recounts the targets of a broadcast, and how those ended that have.
func (m *Machine) countTargets(t *Task) (targets, acked, failed int) {
	if !t.broadcast.hadTargets {
		return 0, 0, 0
	}
	acked, failed = t.broadcast.removedTargets[0], t.broadcast.removedTargets[1]
	targets = acked + failed
	for _, o := range m.all {
		switch {
		case o.Of != t.ID:
			continue
		case o.State == Succeeded:
			acked++
		case o.Terminal():
			failed++
		}
		targets++
	}
	return targets, acked, failed
}

// advanceBroadcasts creates and changes targets at the end of an entry, as far as the entry goes:
// those of the oldest broadcast first.
func (m *Machine) advanceBroadcasts() {
	for t := m.oldestBusyBroadcast(); t != nil && !m.budgetExhausted; t = m.oldestBusyBroadcast() {
		b := t.broadcast
		for len(b.audience) > 0 && m.mayContinue(m.lastTask+1) {
			m.addTarget(t, b.audience[0])
			b.audience = b.audience[1:]
		}
		if m.budgetExhausted || !b.hasWork() {
			continue
		}
		if b.remaining == nil {
			b.remaining = append([]uint64{}, idsOf(m.listTargets(t.ID))...)
		}
		for len(b.remaining) > 0 && b.hasWork() && !m.budgetExhausted {
			if target := m.tasks[b.remaining[0]]; !t.mustUpdateTarget(target) || m.mayContinueIf(target.ID, b.changeMatcher(target)) {
				b.remaining = b.remaining[1:]
				m.advanceTarget(t, target)
			}
		}
		if b.hasWork() && !m.budgetExhausted { // else its end was the end of this, too
			b.setAction(false, false)
			m.finishBroadcastIfDecided(t)
		}
	}
}

// mustUpdateTarget reports whether a broadcast's action on all targets has yet to change this one.
func (t *Task) mustUpdateTarget(target *Task) bool {
	if t.broadcast.cancelling {
		return !target.Terminal() && !target.isCancelling()
	}
	return target.State != Succeeded && (target.Terminal() || target.Until != t.Until)
}

// changeMatcher returns how to recognize what the action does to a target.
func (b *broadcast) changeMatcher(target *Task) func(Change) bool {
	switch {
	case b.cancelling:
		return Change.stopped
	case target.Terminal():
		return target.wasRetried
	}
	return anyChange
}

// setAction sets what is to be done to all targets.
func (b *broadcast) setAction(cancel, retry bool) {
	b.cancelling, b.retrying, b.remaining = cancel, retry, nil
}

// oldestBusyBroadcast returns the oldest broadcast whose targets are to be created or changed.
func (m *Machine) oldestBusyBroadcast() (oldest *Task) {
	for _, t := range m.live {
		if t.broadcast != nil && t.broadcast.hasWork() && (oldest == nil || t.ID < oldest.ID) {
			oldest = t
		}
	}
	return oldest
}

func (b *broadcast) hasWork() bool { return b.cancelling || b.retrying || len(b.audience) > 0 }

func (m *Machine) advanceTarget(t, target *Task) {
	switch b := t.broadcast; {
	case b.cancelling:
		m.cancelOne(target.ID, t.Reason)
	case b.retrying && (target.State == Dead || target.State == Cancelled):
		m.retryTask(target, false)
	case b.retrying && target.State != Succeeded:
		m.touch(target)
		target.Until = t.Until
	}
}

// hasEnoughAcks reports whether enough targets have acknowledged.
func (m *Machine) hasEnoughAcks(t *Task) bool {
	targets, acked, _ := m.countTargets(t)
	if enough := int(t.broadcast.spec.GetRequire()); enough > 0 {
		return acked >= enough
	}
	return targets > 0 && acked == targets
}

// finishBroadcastIfDecided ends a broadcast if its targets decide it: as soon as enough have acknowledged, else when
// all have ended and none can be added.
func (m *Machine) finishBroadcastIfDecided(t *Task) {
	b := t.broadcast
	m.touch(t)
	targets, acked, failed := m.countTargets(t)
	open := targets - acked - failed
	final := !b.spec.GetLate() && !b.hasWork()
	switch {
	case t.State == Stopping && open == 0:
		m.finishBroadcast(t, Cancelled, t.Reason)
	case t.State != Running: // it has ended: the other targets do not matter
	case m.hasEnoughAcks(t) && (b.spec.GetRequire() > 0 || final):
		m.finishBroadcast(t, Succeeded, "")
	case final && open == 0:
		m.finishBroadcast(t, Dead, "not_acknowledged")
	}
}

// timeOutBroadcast ends a broadcast at its deadline.
func (m *Machine) timeOutBroadcast(t *Task) {
	switch targets, _, _ := m.countTargets(t); {
	case m.hasEnoughAcks(t) && len(t.broadcast.audience) == 0:
		m.finishBroadcast(t, Succeeded, "")
	case targets == 0:
		m.finishBroadcast(t, Dead, "no_targets")
	default:
		m.finishBroadcast(t, Dead, "deadline")
	}
}

// finishBroadcast ends the broadcast's generation. If it has succeeded, the rest of the audience
// still gets its targets.
func (m *Machine) finishBroadcast(t *Task, state, reason string) {
	b := t.broadcast
	if state == Dead {
		targets, acked, failed := m.countTargets(t)
		switch reason {
		case "no_targets":
			t.Error = "no worker matched"
		case "too_few_targets":
			t.Error = fmt.Sprintf("%d workers matched, %d must acknowledge", targets+len(b.audience), b.spec.GetRequire())
		default:
			t.Error = fmt.Sprintf("%d of %d workers acknowledged, %d failed", acked, targets, failed)
		}
	}
	if state != Succeeded {
		b.audience = nil
		b.setAction(false, false)
	}
	m.finish(t, state, reason)
}

// cancelBroadcast cancels an open broadcast with its targets; it ends with the last.
func (m *Machine) cancelBroadcast(t *Task, reason string) {
	b := t.broadcast
	m.touch(t)
	t.clearAttempt()
	t.State, t.Stop, t.Reason = Stopping, "cancelled", reason
	b.audience = nil
	b.setAction(true, false)
	m.finishBroadcastIfDecided(t)
}

// isQuiescent reports whether nothing more happens to a broadcast by itself; always for other tasks.
func (m *Machine) isQuiescent(t *Task) bool {
	b := t.broadcast
	if b == nil {
		return true
	}
	targets, acked, failed := m.countTargets(t)
	return targets == acked+failed && !b.hasWork()
}
