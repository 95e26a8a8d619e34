package worker

// This file has the methods by which an attemptTable shares slots with the tables of other
// clusters. See slotBalancer.

// sampleSlots returns the table's number of slots, and how many of them have been unused ever since
// the previous call. A slot that has only just become free does not count, because it is about to
// be refilled.
func (t *attemptTable) sampleSlots() (slots, unused int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	unused, t.unusedSlots = t.unusedSlots, t.spareSlots()
	return t.pool.slots, min(unused, t.unusedSlots)
}

// spareSlots returns how many slots currently have no task. The caller must hold t.mu.
func (t *attemptTable) spareSlots() int { return max(t.pool.slots-t.pool.busy-len(t.pool.queue), 0) }

// recordSlotUse is called when an attempt is queued for a slot. It wakes the balancer if no unused
// slot remains. The caller must hold t.mu.
func (t *attemptTable) recordSlotUse() {
	if t.balancer == nil {
		return
	}
	t.unusedSlots = min(t.unusedSlots, t.spareSlots())
	if t.unusedSlots == 0 {
		t.balancer.wake()
	}
}

// takeFreeSlots removes up to n free slots from the table, and returns how many it removed.
func (t *attemptTable) takeFreeSlots(n int) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	n = min(n, t.spareSlots())
	t.pool.slots -= n
	t.wakeSender()
	return n
}

// grantSlots gives this table's cluster n more slots, and cancels any request that it give up
// slots.
func (t *attemptTable) grantSlots(n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.pool.slots += n
	t.unusedSlots, t.owedSlots = t.spareSlots(), 0
	t.wakeOne(&t.pool)
	t.wakeSender()
}

// setOwedSlots asks this table's cluster to give up n busy slots, so that another cluster can have
// them. Each slot goes to the slotBalancer when its handler finishes.
func (t *attemptTable) setOwedSlots(n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.owedSlots = n
}

// returnOwedSlot is called when a handler has finished. If this table's cluster was asked to give
// up slots, it passes the handler's slot to the slotBalancer. The masters must learn of that
// together with the handler's report, because they would otherwise refill the slot immediately. The
// caller must hold t.mu.
func (t *attemptTable) returnOwedSlot(p *slotPool) {
	if t.owedSlots > 0 && p == &t.pool {
		t.owedSlots--
		p.slots--
		t.balancer.returnSlot()
	}
}

// withheldSlots returns how many of the worker's slots currently belong to other clusters. The
// caller must hold t.mu.
func (t *attemptTable) withheldSlots() int {
	if t.balancer == nil {
		return 0
	}
	return t.balancer.slots - t.pool.slots
}
