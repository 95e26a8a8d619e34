package worker

// wakeSender has the stream look for something to send.
func (t *attemptTable) wakeSender() {
	select {
	case t.ready <- struct{}{}:
	default:
	}
}

// announceSlotState has the masters learn the state of the slots. Called with mu held.
func (t *attemptTable) announceSlotState() {
	t.wakeSender()
	t.notifyWaiters()
}

// slotState is what the masters are told of the slots besides their reports.
type slotState struct {
	unavailable   bool   // none takes a task: the worker drains, or pauses
	stuckChanges  uint64 // counts the changes of stuck
	withheld      int    // are other clusters' at the moment
	repairedCount uint64 // see repairChecks.repairedCount
}

// slotStateLocked returns the state of the slots. Called with mu held.
func (t *attemptTable) slotStateLocked() slotState {
	return slotState{t.draining || t.paused, t.stuckChanges, t.withheldSlots(), t.repairs.repairedCount}
}

func (t *attemptTable) slotState() slotState {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.slotStateLocked()
}
