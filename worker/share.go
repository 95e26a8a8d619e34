package worker

// Below is a table's side of the slots that it shares with those of other clusters.

// sampleSlots returns how many slots the table has, and how many of them nobody has used since the last call:
// one that a handler has just left is filled in a moment.
func (t *attemptTable) sampleSlots() (slots, unused int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	unused, t.unusedSlots = t.unusedSlots, t.spareSlots()
	return t.pool.slots, min(unused, t.unusedSlots)
}

// spareSlots is how many slots have no task at the moment. Called with mu held.
func (t *attemptTable) spareSlots() int { return max(t.pool.slots-t.pool.busy-len(t.pool.queue), 0) }

// recordSlotUse notes that a task has taken a slot, or found none. Called with mu held.
func (t *attemptTable) recordSlotUse() {
	if t.balancer == nil {
		return
	}
	if t.unusedSlots = min(t.unusedSlots, t.spareSlots()); t.unusedSlots == 0 {
		t.balancer.wake()
	}
}

// takeFreeSlots takes up to n free slots from the table and returns how many there were.
func (t *attemptTable) takeFreeSlots(n int) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	n = min(n, t.spareSlots())
	t.pool.slots -= n
	t.wakeSender()
	return n
}

// grantSlots gives the table n more slots.
func (t *attemptTable) grantSlots(n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.pool.slots += n
	t.unusedSlots, t.owedSlots = t.spareSlots(), 0
	t.wakeOne(&t.pool)
	t.wakeSender()
}

// setOwedSlots has the table give up n slots as their handlers end.
func (t *attemptTable) setOwedSlots(n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.owedSlots = n
}

// returnOwedSlot gives up the slot of a handler that has ended, if one is owed. The masters learn it with the
// handler's report: they would fill the slot in the same moment. Called with mu held.
func (t *attemptTable) returnOwedSlot(p *slotPool) {
	if t.owedSlots > 0 && p == &t.pool {
		t.owedSlots--
		p.slots--
		t.balancer.returnSlot()
	}
}

// withheldSlots is how many of the worker's slots are other clusters' at the moment. Called with mu held.
func (t *attemptTable) withheldSlots() int {
	if t.balancer == nil {
		return 0
	}
	return t.balancer.slots - t.pool.slots
}
