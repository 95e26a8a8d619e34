package model

// The point at which an entry stops its bulk work is unspecified (see unfinished.go). The caller
// therefore tells the model which tasks each command has changed in the real state machine.

// Change describes how a command has changed a task in the real state machine.
type Change struct {
	Order            int  // the position of the task's first change within the entry
	Stopped          bool // the task finished or began to stop, for a reason other than a failed parent
	Started, Removed bool
	Reason           string // the reason of the task's first finish, if any

	Generation uint32 // the task's last generation
}

func anyChange(Change) bool    { return true }
func (c Change) stopped() bool { return c.Stopped }
func (c Change) removed() bool { return c.Removed }

// startedOrExpired recognizes the changes that an assignment makes to a task that it selects.
func (c Change) startedOrExpired() bool { return c.Started || c.Stopped }

// wasDue reports whether the task's own timer may have caused the change. That is not always so,
// because the end of an entry can cancel a broadcast's targets after a tick has stopped at its own
// limit.
func (t *Task) wasDue(c Change) bool {
	return t.Of == 0 || !t.isWaiting() || t.Until != t.dueTime() || c.Reason == "" || c.Reason == "deadline" || c.Reason == "gone"
}

// wasRetried reports whether a change has started the task's next generation.
func (t *Task) wasRetried(c Change) bool { return c.Generation > t.Generation }

// Follow tells the model which tasks each command of the next entry has changed. busy means that
// the real state machine had pending work before or after the entry. The model may have none in
// that case, because merely skipping thousands of finished tasks also takes an entry.
func (m *Machine) Follow(changes func(command int, task uint64) (Change, bool), busy bool) {
	m.observedChanges, m.hadPendingWork = changes, m.hadPendingWork || busy
}

// FollowCascades limits how many children the next entry reviews, and how many it admits to or
// holds back from fan-outs. The model itself decides which children these are, and what happens to
// them.
func (m *Machine) FollowCascades(reconciles, moves int) {
	m.reconcilesLeft, m.fanOutChangesLeft = reconciles, moves
}

// observedChange returns the change that the current command has made to a task in the real state
// machine, if Follow has reported one.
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

// mayContinueIf is mayContinue for a task that the same command may also have changed in another
// way. isExpected recognizes the change that the caller is about to make.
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
		m.budgetUsed-- // not counted, because the entry may continue after a tick that has stopped at its own limit
	}
	return !m.budgetExhausted
}
