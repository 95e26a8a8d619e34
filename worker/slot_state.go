package worker

// wakeSender makes the stream's send loop check for something to send.
func (t *attemptTable) wakeSender() {
	select {
	case t.ready <- struct{}{}:
	default:
	}
}

// announceSlotState wakes the stream, or a push worker's Check call, so that the masters learn the
// current slotState. The caller must hold t.mu.
func (t *attemptTable) announceSlotState() {
	t.wakeSender()
	t.notifyWaiters()
}

// slotState describes the availability of the worker's slots. The worker tells the masters when it
// changes.
type slotState struct {
	unavailable      bool   // the worker takes no tasks, because it is draining or paused
	stuckSlotChanges uint64 // number of changes to the set of stuck slots
	withheld         int    // number of slots that currently belong to other clusters
	repairedCount    uint64 // how often the cause of a CannotRunUntil error was found to be repaired
}

// slotStateLocked returns the state of the slots. The caller must hold t.mu.
func (t *attemptTable) slotStateLocked() slotState {
	return slotState{t.draining || t.paused, t.stuckSlotChanges, t.withheldSlots(), t.repairs.repairedCount}
}

func (t *attemptTable) slotState() slotState {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.slotStateLocked()
}
