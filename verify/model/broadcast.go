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
	spec     *fsmpb.BroadcastSpec
	patience int64    // from the opening to the deadline
	audience []string // pinned; they become targets at the end of entries
	targeted bool     // it has had a target, so a search for its targets can find some
	gone     [2]int   // targets whose records retention has removed: acked, and not

	// What is being done to all targets, one after the other at the end of entries.
	cancelling, reviving bool
	left                 []uint64 // targets that are not done yet; nil: none is
}

const defaultPatience = 10 * minute

// ready lets a task start whose time has come and whose parents have ended. A broadcast
// waits for no worker: it opens.
func (m *Machine) ready(t *Task) {
	m.touch(t)
	if t.State = Ready; t.broadcast == nil {
		return
	}
	if by := t.unstartedBy(); by != 0 && by <= m.now { // it is due, and only a tick is missing
		m.finish(t, Cancelled, "expired")
		return
	}
	m.openBroadcast(t)
}

// openBroadcast fixes the audience. One that had targets in an earlier generation keeps
// them: those that did not succeed start anew.
func (m *Machine) openBroadcast(t *Task) {
	b := t.broadcast
	if b.patience = b.spec.GetPatience(); b.patience <= 0 {
		b.patience = max(defaultPatience, 2*t.Timeout)
	}
	t.State, t.started, t.Started = Running, true, m.now
	t.Until = m.now + b.patience
	t.Deadline = t.Until
	targets, _, _ := m.answers(t)
	if b.setAction(false, targets > 0); !b.reviving {
		b.audience = m.matching(t)
	}
	switch matched := targets + len(b.audience); {
	case b.spec.GetLate(): // workers may still join
	case matched == 0:
		m.endBroadcast(t, Dead, "no_targets")
	case matched < int(b.spec.GetRequire()):
		m.endBroadcast(t, Dead, "too_few_targets")
	}
}

// matching lists the workers of all sessions with the labels that can and may run the broadcast
// and whose process does not end, the oldest session first.
func (m *Machine) matching(t *Task) (workers []string) {
	var all []*session
	for _, s := range m.sessions {
		if !s.draining && s.has(t.broadcast.spec.GetSelector()) && s.can.runs(t) && m.mayReceive(s, t) {
			all = append(all, s)
		}
	}
	slices.SortFunc(all, func(x, y *session) int { return cmp.Compare(x.id, y.id) })
	for _, s := range all {
		workers = append(workers, s.worker)
	}
	return workers
}

// has reports whether a session has all these labels.
func (s *session) has(labels []*fsmpb.Label) bool {
	return !slices.ContainsFunc(labels, func(l *fsmpb.Label) bool {
		v, ok := s.labels[l.GetKey()]
		return !ok || v != l.GetValue()
	})
}

// targetsTrimmed reports whether retention has begun to remove the targets. It is no longer known
// which workers had one, so none joins and nothing is retried.
func (b *broadcast) targetsTrimmed() bool { return b.gone != [2]int{} }

// targetsOf returns the targets of a broadcast whose records are there, by id.
func (m *Machine) targetsOf(id uint64) []*Task {
	return m.all.sorted(func(t *Task) bool { return t.Of == id }, byID)
}

// answers recounts the targets of a broadcast, and how those ended that have.
func (m *Machine) answers(t *Task) (targets, acked, failed int) {
	if !t.broadcast.targeted {
		return 0, 0, 0
	}
	acked, failed = t.broadcast.gone[0], t.broadcast.gone[1]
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
	for t := m.oldestWithWork(); t != nil && !m.cut; t = m.oldestWithWork() {
		b := t.broadcast
		for len(b.audience) > 0 && m.mayContinue(m.lastTask+1) {
			m.addTarget(t, b.audience[0])
			b.audience = b.audience[1:]
		}
		if m.cut || !b.hasWork() {
			continue
		}
		if b.left == nil {
			b.left = append([]uint64{}, idsOf(m.targetsOf(t.ID))...)
		}
		for len(b.left) > 0 && b.hasWork() && !m.cut {
			if target := m.tasks[b.left[0]]; !t.actsOn(target) || m.mayContinueIf(target.ID, b.changeOf(target)) {
				b.left = b.left[1:]
				m.advanceTarget(t, target)
			}
		}
		if b.hasWork() && !m.cut { // else its end was the end of this, too
			b.setAction(false, false)
			m.decide(t)
		}
	}
}

// actsOn reports whether a broadcast's action on all targets has yet to change this one.
func (t *Task) actsOn(target *Task) bool {
	if t.broadcast.cancelling {
		return !target.Terminal() && !target.stopsForGood()
	}
	return target.State != Succeeded && (target.Terminal() || target.Until != t.Until)
}

// changeOf returns how to recognize what the action does to a target.
func (b *broadcast) changeOf(target *Task) func(Change) bool {
	switch {
	case b.cancelling:
		return Change.stopped
	case target.Terminal():
		return target.wasRetried
	}
	return anyChange
}

// setAction sets what is to be done to all targets.
func (b *broadcast) setAction(cancel, revive bool) {
	b.cancelling, b.reviving, b.left = cancel, revive, nil
}

// oldestWithWork returns the oldest broadcast whose targets are to be created or changed.
func (m *Machine) oldestWithWork() (oldest *Task) {
	for _, t := range m.live {
		if t.broadcast != nil && t.broadcast.hasWork() && (oldest == nil || t.ID < oldest.ID) {
			oldest = t
		}
	}
	return oldest
}

func (b *broadcast) hasWork() bool { return b.cancelling || b.reviving || len(b.audience) > 0 }

func (m *Machine) advanceTarget(t, target *Task) {
	switch b := t.broadcast; {
	case b.cancelling:
		m.cancelOne(target.ID, t.Reason)
	case b.reviving && (target.State == Dead || target.State == Cancelled):
		m.retryTask(target, false)
	case b.reviving && target.State != Succeeded:
		m.touch(target)
		target.Until = t.Until
	}
}

// met reports whether enough targets have acknowledged.
func (m *Machine) met(t *Task) bool {
	targets, acked, _ := m.answers(t)
	if enough := int(t.broadcast.spec.GetRequire()); enough > 0 {
		return acked >= enough
	}
	return targets > 0 && acked == targets
}

// decide ends a broadcast if its targets decide it: as soon as enough have acknowledged, else when
// all have ended and none can be added.
func (m *Machine) decide(t *Task) {
	b := t.broadcast
	m.touch(t)
	targets, acked, failed := m.answers(t)
	open := targets - acked - failed
	final := !b.spec.GetLate() && !b.hasWork()
	switch {
	case t.State == Stopping && open == 0:
		m.endBroadcast(t, Cancelled, t.Reason)
	case t.State != Running: // it has ended: the other targets do not matter
	case m.met(t) && (b.spec.GetRequire() > 0 || final):
		m.endBroadcast(t, Succeeded, "")
	case final && open == 0:
		m.endBroadcast(t, Dead, "not_acknowledged")
	}
}

// overdue ends a broadcast at its deadline.
func (m *Machine) overdue(t *Task) {
	switch targets, _, _ := m.answers(t); {
	case m.met(t) && len(t.broadcast.audience) == 0:
		m.endBroadcast(t, Succeeded, "")
	case targets == 0:
		m.endBroadcast(t, Dead, "no_targets")
	default:
		m.endBroadcast(t, Dead, "deadline")
	}
}

// endBroadcast ends the broadcast's generation. If it has succeeded, the rest of the audience
// still gets its targets.
func (m *Machine) endBroadcast(t *Task, state, reason string) {
	b := t.broadcast
	if state == Dead {
		targets, acked, failed := m.answers(t)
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
	m.decide(t)
}

// idle reports whether nothing more happens to a broadcast by itself; always for other tasks.
func (m *Machine) idle(t *Task) bool {
	b := t.broadcast
	if b == nil {
		return true
	}
	targets, acked, failed := m.answers(t)
	return targets == acked+failed && !b.hasWork()
}
