package leader

import "github.com/taskraft/taskraft/fsm"

const (
	trimmedSlots         = 1 << 16
	trimmedCheckpoints   = 8
	maxTrimmedBytes      = 16 << 20
	trimmedOverheadBytes = 256 // of a record beside its payload and result
)

// trimmedCache keeps the records that retention has removed last. A queue may keep none at all, and
// somebody who waits for a task may ask a moment after its end: between two calls, or while
// another master takes over. Every master keeps them, guarded by State.mu. A record has the slot
// of its id, and ids are dense, so the slots hold the newest tasks.
type trimmedCache struct {
	slots       []trimmedSlot     // nil until the first record is trimmed
	byKey       map[string]uint64 // the newest task of each unique key
	bytes       int
	evictCursor int // the next slot to clear when the records take too much memory

	erasuresSeen uint64 // the erasures that it has followed
	reader       fsm.RemovedReader

	count       int                           // records that were trimmed
	checkpoints [trimmedCheckpoints + 1]int64 // when, at equal steps of that count; the first is trimmedSlots records ago or more
}

// trimmedSlot has a record with its size: when it goes, it has long left the processor's caches.
type trimmedSlot struct {
	task         *fsm.Task
	size         int
	hasUniqueKey bool // it has a unique key
}

// addTrimmed takes in what an entry has trimmed, except what somebody has deleted, and what ended before as many
// others were trimmed as there are slots: the table has kept that longer than they would have.
func (c *trimmedCache) addTrimmed(a *fsm.Applied) {
	needsRelease := false
	for i := range a.Events {
		ev := &a.Events[i]
		if ev.Kind != fsm.TaskTrimmed || ev.Trim == fsm.TrimDeleted {
			continue
		}
		if c.count++; c.count%(trimmedSlots/trimmedCheckpoints) == 0 {
			copy(c.checkpoints[:], c.checkpoints[1:])
			c.checkpoints[trimmedCheckpoints] = a.Stamp
		}
		if ev.Task.FinishedAt >= c.checkpoints[0] {
			c.readAndAdd(ev.Removed())
			needsRelease = true
		} else if c.bytes > 0 {
			c.set(int(ev.ID%trimmedSlots), nil)
		}
	}
	if needsRelease {
		c.reader.Release()
	}
}

// readAndAdd adds a removed task. One that cannot be read is left out, as if it had been trimmed longer ago.
func (c *trimmedCache) readAndAdd(removed fsm.Removed) {
	if t, _, err := c.reader.Read(removed); err == nil {
		c.add(t.Detach())
	}
}

// applyErasures drops the records that were deleted since the last call.
func (c *trimmedCache) applyErasures(archive fsm.Archive) {
	list, complete := archive.ErasuresSince(c.erasuresSeen)
	if !complete {
		list, c.slots, c.bytes = nil, nil, 0
		c.byKey = nil
	}
	c.erasuresSeen = archive.Erased
	for _, e := range list {
		if c.get(e.GetTask()) != nil {
			c.set(int(e.GetTask()%trimmedSlots), nil)
		}
		for i := 0; e.GetTask() == 0 && c.bytes > 0 && i < trimmedSlots; i++ {
			if t := c.slots[i].task; t != nil && (t.Queue == e.GetQueue() || e.GetQueue() == fsm.EveryQueue) {
				c.set(i, nil)
			}
		}
	}
}

func (c *trimmedCache) add(t *fsm.Task) {
	if c.slots == nil {
		c.slots = make([]trimmedSlot, trimmedSlots)
		c.byKey = make(map[string]uint64)
	}
	c.set(int(t.ID%trimmedSlots), t)
	for c.bytes > maxTrimmedBytes {
		c.set(c.evictCursor, nil)
		c.evictCursor = (c.evictCursor + 1) % trimmedSlots
	}
}

// set replaces the record in a slot.
func (c *trimmedCache) set(slot int, t *fsm.Task) {
	old := c.slots[slot]
	if old.hasUniqueKey && c.byKey[old.task.Extras.UniqueKey] == old.task.ID {
		delete(c.byKey, old.task.Extras.UniqueKey)
	}
	hasUniqueKey := t != nil && t.Extras != nil && t.Extras.UniqueKey != ""
	if hasUniqueKey {
		c.byKey[t.Extras.UniqueKey] = max(c.byKey[t.Extras.UniqueKey], t.ID)
	}
	size := trimmedSize(t)
	c.bytes += size - old.size
	c.slots[slot] = trimmedSlot{t, size, hasUniqueKey}
}

func trimmedSize(t *fsm.Task) int {
	if t == nil {
		return 0
	}
	return trimmedOverheadBytes + len(t.Payload) + len(t.Result) + t.Steps().MemorySize()
}

// get returns the record of a task, or nil.
func (c *trimmedCache) get(id uint64) *fsm.Task {
	if c.slots == nil {
		return nil
	}
	if t := c.slots[id%trimmedSlots].task; t != nil && t.ID == id {
		return t
	}
	return nil
}

// taskRecord returns a task for somebody who waits for its end: its record, also if that was trimmed a
// moment ago. known is as in fsm.Machine.Task. Called with State.mu held.
func (e *Engine) taskRecord(id uint64) (t *fsm.Task, known bool) {
	if t, known = e.state.machine.Task(id); t == nil && known {
		t = e.trimmed.get(id)
	}
	return t, known
}

// Trimmed returns the record of a task that retention has removed a moment ago, or nil.
func (e *Engine) Trimmed(id uint64) *fsm.Task {
	e.state.mu.RLock()
	defer e.state.mu.RUnlock()
	return e.trimmed.get(id)
}

// TrimmedWithKey is like Trimmed, for the newest such task with a unique key.
func (e *Engine) TrimmedWithKey(key string) *fsm.Task {
	e.state.mu.RLock()
	defer e.state.mu.RUnlock()
	return e.trimmed.get(e.trimmed.byKey[key])
}
