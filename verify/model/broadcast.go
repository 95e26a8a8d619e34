package model

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// broadcast is the additional state of a task that every matching worker runs. The task itself is
// never assigned. When it becomes ready it opens, which means that it gets one separate task,
// called a target, for each matching worker. It is then RUNNING until those targets or its deadline
// decide its outcome.
type broadcast struct {
	spec    *fsmpb.BroadcastSpec
	timeout int64 // the time from opening to the deadline
	// audience lists the workers that matched when the broadcast opened, and whose tasks (targets)
	// have not been created yet. Targets are created at the end of log entries.
	audience   []string
	hadTargets bool // a target was created at some time; if not, no scan for targets is needed
	// removedTargets counts the per-worker tasks whose records have been removed. Index 0 counts
	// those that succeeded, and index 1 the others.
	removedTargets [2]int

	// cancelling or retrying is set while all the per-worker tasks are being cancelled or retried.
	// That work advances task by task at the end of log entries.
	cancelling, retrying bool
	// remaining lists the per-worker tasks that the cancellation or retry has not reached yet. It
	// is nil until that work starts.
	remaining []uint64
}

const defaultBroadcastTimeout = 10 * minute

// makeReady makes a task ready whose start time has come and whose parents have finished. A
// broadcast does not wait for a worker, and opens immediately.
func (m *Machine) makeReady(t *Task) {
	m.touch(t)
	t.State = Ready
	if t.broadcast == nil {
		return
	}
	if expiry := t.expiryTime(); expiry != 0 && expiry <= m.now { // expired, but no tick has processed it yet
		m.finish(t, Cancelled, "expired")
		return
	}
	m.openBroadcast(t)
}

// openBroadcast starts a broadcast, and fixes the list of workers that must run it. If the
// broadcast is being retried and already has per-worker tasks, it keeps those instead, and retries
// the ones that did not succeed.
func (m *Machine) openBroadcast(t *Task) {
	b := t.broadcast
	b.timeout = b.spec.GetPatience()
	if b.timeout <= 0 {
		b.timeout = max(defaultBroadcastTimeout, 2*t.Timeout)
	}
	t.State = Running
	t.started = true
	t.Started = m.now
	t.Until = m.now + b.timeout
	t.Deadline = t.Until
	targets, _, _ := m.countTargets(t)
	b.setAction(false, targets > 0)
	if !b.retrying {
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

// matchingWorkers lists the workers that match the broadcast's selector, are able and permitted to
// run it, and are not shutting down. The oldest session comes first.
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

// hasLabels reports whether a session has all the labels.
func (s *session) hasLabels(labels []*fsmpb.Label) bool {
	return !slices.ContainsFunc(labels, func(l *fsmpb.Label) bool {
		v, ok := s.labels[l.GetKey()]
		return !ok || v != l.GetValue()
	})
}

// targetsTrimmed reports whether retention has started to remove the broadcast's per-worker tasks.
// It is then unknown which workers had one, so no worker can join and no retry is possible.
func (b *broadcast) targetsTrimmed() bool { return b.removedTargets != [2]int{} }

// listTargets returns the targets of a broadcast that still have records, ordered by id.
func (m *Machine) listTargets(id uint64) []*Task {
	return m.all.sorted(func(t *Task) bool { return t.Of == id }, byID)
}

// countTargets counts a broadcast's targets: all of them, the acknowledged and the failed.
func (m *Machine) countTargets(t *Task) (targets, acked, failed int) {
	if !t.broadcast.hadTargets {
		return 0, 0, 0
	}
	acked = t.broadcast.removedTargets[0]
	failed = t.broadcast.removedTargets[1]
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

// advanceBroadcasts runs at the end of a log entry. It creates, cancels and retries the per-worker
// tasks of broadcasts, oldest broadcast first, until the entry has changed as many tasks as it may.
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
		// All targets are processed. If the broadcast has finished meanwhile, that has already
		// ended the cancellation or retry.
		if b.hasWork() && !m.budgetExhausted {
			b.setAction(false, false)
			m.finishBroadcastIfDecided(t)
		}
	}
}

// mustUpdateTarget reports whether the ongoing cancellation or retry of the broadcast t still has
// to change target, which is one of its per-worker tasks.
func (t *Task) mustUpdateTarget(target *Task) bool {
	if t.broadcast.cancelling {
		return !target.Terminal() && !target.isCancelling()
	}
	return target.State != Succeeded && (target.Terminal() || target.Until != t.Until)
}

// changeMatcher returns a predicate that recognizes the change that the broadcast's ongoing
// cancellation or retry makes to one of its per-worker tasks.
func (b *broadcast) changeMatcher(target *Task) func(Change) bool {
	switch {
	case b.cancelling:
		return Change.stopped
	case target.Terminal():
		return target.wasRetried
	}
	return anyChange
}

// setAction starts to cancel or retry all the broadcast's per-worker tasks. If both arguments are
// false, it ends that work.
func (b *broadcast) setAction(cancel, retry bool) {
	b.cancelling = cancel
	b.retrying = retry
	b.remaining = nil
}

// oldestBusyBroadcast returns the oldest broadcast that has targets to create or update, or nil.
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

// hasEnoughAcks reports whether enough workers have run a broadcast successfully. That is the
// number that the broadcast requires, or else all of them.
func (m *Machine) hasEnoughAcks(t *Task) bool {
	targets, acked, _ := m.countTargets(t)
	if enough := int(t.broadcast.spec.GetRequire()); enough > 0 {
		return acked >= enough
	}
	return targets > 0 && acked == targets
}

// finishBroadcastIfDecided finishes a broadcast as soon as the required number of targets have
// acknowledged, or else when all targets have finished and no more can be added.
func (m *Machine) finishBroadcastIfDecided(t *Task) {
	b := t.broadcast
	m.touch(t)
	targets, acked, failed := m.countTargets(t)
	open := targets - acked - failed
	final := !b.spec.GetLate() && !b.hasWork()
	switch {
	case t.State == Stopping && open == 0:
		m.finishBroadcast(t, Cancelled, t.Reason)
	// The broadcast has already finished, so the outcomes on the remaining workers do not matter.
	case t.State != Running:
	case m.hasEnoughAcks(t) && (b.spec.GetRequire() > 0 || final):
		m.finishBroadcast(t, Succeeded, "")
	case final && open == 0:
		m.finishBroadcast(t, Dead, "not_acknowledged")
	}
}

// timeOutBroadcast finishes a broadcast at its deadline.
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

// finishBroadcast moves a broadcast to a terminal state. If it has succeeded, the matching workers
// that have no task for it yet still get one.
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

// cancelBroadcast cancels an open broadcast and its targets. The broadcast finishes with its last
// target.
func (m *Machine) cancelBroadcast(t *Task, reason string) {
	b := t.broadcast
	m.touch(t)
	t.clearAttempt()
	t.State = Stopping
	t.Stop = "cancelled"
	t.Reason = reason
	b.audience = nil
	b.setAction(true, false)
	m.finishBroadcastIfDecided(t)
}

// isQuiescent reports whether a broadcast has no unfinished targets and no pending work. It is true
// for all other tasks.
func (m *Machine) isQuiescent(t *Task) bool {
	b := t.broadcast
	if b == nil {
		return true
	}
	targets, acked, failed := m.countTargets(t)
	return targets == acked+failed && !b.hasWork()
}
