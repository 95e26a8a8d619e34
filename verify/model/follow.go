package model

// The point at which an entry stops its bulk work is unspecified (see unfinished.go). The caller
// therefore tells the model which tasks each command has changed in the real state machine.

// Change describes how a command has changed a task in the real state machine.
type Change struct {
	Order            int  // the position of the task's first change within the entry
	Stopped          bool // the task finished or began to stop, for a reason other than a failed parent
	Started, Removed bool
	// Reason is the reason with which the command first finished the task. It is empty if the task
	// did not finish.
	Reason string

	Generation uint32 // the task's last generation
}

func anyChange(Change) bool    { return true }
func (c Change) stopped() bool { return c.Stopped }
func (c Change) removed() bool { return c.Removed }

// startedOrExpired recognizes the changes that an assignment makes to a task that it selects.
func (c Change) startedOrExpired() bool { return c.Started || c.Stopped }

// wasDue reports whether the task's own timer may have caused an observed change. The change can
// have another cause: after a tick has stopped at its own limit, the end of the same log entry can
// still cancel the per-worker tasks of a broadcast.
func (t *Task) wasDue(c Change) bool {
	return t.Of == 0 || !t.isWaiting() || t.Until != t.dueTime() || c.Reason == "" || c.Reason == "deadline" || c.Reason == "gone"
}

// wasRetried reports whether a change is a retry of the finished task, which increments its
// Generation.
func (t *Task) wasRetried(c Change) bool { return c.Generation > t.Generation }

// Follow tells the model which tasks each command of the next log entry has changed in the real
// state machine. The model uses that to stop its bulk work at the same point.
//
// busy means that the real state machine had pending work before or after the entry. That can be
// true while the model has none, because the real one needs an entry even to skip thousands of
// finished tasks.
func (m *Machine) Follow(changes func(command int, task uint64) (Change, bool), busy bool) {
	m.observedChanges, m.hadPendingWork = changes, m.hadPendingWork || busy
}

// FollowCascades limits the work on child tasks in the next log entry. reconciles is how many
// children the entry compares with their parents, in order to cancel or resume them. moves is how
// many children it admits to or holds back from fan-outs. The model itself decides which children
// these are, and what happens to them.
func (m *Machine) FollowCascades(reconciles, moves int) {
	m.reconcilesLeft, m.fanOutChangesLeft = reconciles, moves
}

// observedChange returns the change that the current command has made to a task in the real state
// machine. It returns false if there was none, or if the caller has not reported the changes with
// Machine.Follow.
func (m *Machine) observedChange(id uint64) (Change, bool) {
	if m.observedChanges == nil {
		return Change{}, false
	}
	return m.observedChanges(m.commandIndex, id)
}

// mayContinue reports whether the entry's budget allows it to change one more task. An entry with
// much work may leave the task to the next entry.
func (m *Machine) mayContinue(id uint64) bool {
	return m.mayContinueIf(id, anyChange)
}

// mayContinueIf reports whether the log entry may make one more change to a task, or must leave it
// to a later entry. isExpected recognizes that change among those that the real state machine has
// made, because the same command may also have changed the task in another way.
func (m *Machine) mayContinueIf(id uint64, isExpected func(Change) bool) bool {
	m.budgetUsed++
	switch {
	case !m.hadPendingWork && len(m.touched) < minChangesBeforeEntryStops:
		return true
	case m.observedChanges == nil && len(m.touched) >= maxUnobservedChanges:
		panic(unmodelled("what one entry cuts off"))
	case m.observedChanges == nil:
		return true
	}
	if c, changed := m.observedChange(id); m.budgetUsed > maxTransitions || !changed || !isExpected(c) {
		m.budgetExhausted = true
	}
	if m.budgetExhausted {
		// The change was not made, so it must not count. The entry may still do other work if only
		// a tick has stopped, at the tick's own limit.
		m.budgetUsed--
	}
	return !m.budgetExhausted
}
