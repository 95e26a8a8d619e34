package model

// Where an entry stops is not promised (unfinished.go), so the model is told what each command has reached.

// Change is how a command has changed a task.
type Change struct {
	Order            int  // of its first change among those of the entry
	Stopped          bool // it has finished or begun to stop, and not because a parent has failed
	Started, Removed bool
	Reason           string // for which it has first finished, if it has

	Generation uint32 // the last that it had
}

func anyChange(Change) bool    { return true }
func (c Change) stopped() bool { return c.Stopped }
func (c Change) removed() bool { return c.Removed }

// startedOrExpired is what a search for tasks to start does to one that it finds.
func (c Change) startedOrExpired() bool { return c.Started || c.Stopped }

// wasDue reports whether a change can be that of the task's own time. The end of an entry also cancels the targets
// of a broadcast, after a tick that has stopped at its own limit.
func (t *Task) wasDue(c Change) bool {
	return t.Of == 0 || !t.isWaiting() || t.Until != t.dueTime() || c.Reason == "" || c.Reason == "deadline" || c.Reason == "gone"
}

// wasRetried reports whether a change has begun the task's next generation.
func (t *Task) wasRetried(c Change) bool { return c.Generation > t.Generation }

// Follow sets which tasks the commands of the next entry have changed. busy says that work was left before or
// after it. The model may have none: to pass over thousands of finished tasks takes an entry, too.
func (m *Machine) Follow(changes func(command int, task uint64) (Change, bool), busy bool) {
	m.observedChanges, m.hadPendingWork = changes, m.hadPendingWork || busy
}

// FollowCascades sets how many children the next entry reviews, and how many places of fan-outs it gives or takes. The
// model decides which they are, and what becomes of them.
func (m *Machine) FollowCascades(reviews, moves int) {
	m.reviewsLeft, m.fanOutMovesLeft = reviews, moves
}

// observedChange returns how the present command has changed a task, if that is known.
func (m *Machine) observedChange(id uint64) (Change, bool) {
	if m.observedChanges == nil {
		return Change{}, false
	}
	return m.observedChanges(m.commandIndex, id)
}

// mayContinue reports whether the entry goes on to change a task. It may leave it to the next
// entry if it has much to do.
func (m *Machine) mayContinue(id uint64) bool {
	return m.mayContinueIf(id, anyChange)
}

// mayContinueIf is mayContinue for a task that something else may have changed in the same command.
func (m *Machine) mayContinueIf(id uint64, isExpected func(Change) bool) bool {
	m.transitions++
	switch {
	case !m.hadPendingWork && len(m.touched) < minChangesBeforeStop:
		return true
	case m.observedChanges == nil && len(m.touched) >= maxUnobservedChanges:
		panic(unmodelled("what one entry cuts off"))
	case m.observedChanges == nil:
		return true
	}
	if c, changed := m.observedChange(id); m.transitions > maxTransitions || !changed || !isExpected(c) {
		m.budgetExhausted = true
	}
	if m.budgetExhausted {
		m.transitions-- // not taken: the entry may go on after a tick that has stopped at its own limit
	}
	return !m.budgetExhausted
}
