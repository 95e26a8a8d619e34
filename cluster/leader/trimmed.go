package leader

import "github.com/taskraft/taskraft/fsm"

const (
	trimmedSlots        = 1 << 16
	trimSampleIntervals = 8
	maxTrimmedBytes     = 16 << 20
)

// trimmedCache holds the records of the finished tasks that retention has most recently removed
// (trimmed) from the state. It is needed because a queue may retain no finished tasks at all, and a
// waiting client may ask for a task just after it has finished, for example between two calls or
// during a failover.
//
// A task's slot is its id modulo trimmedSlots. Ids are issued consecutively, so newer tasks
// overwrite older ones. Every master maintains the cache, and State.mu guards it.
type trimmedCache struct {
	slots       []trimmedSlot     // nil until the first record is trimmed
	byKey       map[string]uint64 // id of the newest task with each unique key
	bytes       int
	evictCursor int // the next slot to evict when the cache exceeds maxTrimmedBytes

	// erasuresSeen is how many explicit deletions the state had counted when applyErasures last
	// evicted the deleted tasks.
	erasuresSeen uint64
	reader       fsm.RemovedReader

	totalTrimmed int // total number of records trimmed
	// trimTimeSamples holds recent cluster times, oldest first. A sample is added whenever a fixed
	// number of further records has been trimmed. At least trimmedSlots records, a full cache, have
	// been trimmed since the oldest sample.
	trimTimeSamples [trimSampleIntervals + 1]int64
}

// trimmedSlot stores a record together with its size. By the time the record is evicted it has left
// the CPU caches, so reading it again would be slow.
type trimmedSlot struct {
	task         *fsm.Task
	size         int
	hasUniqueKey bool
}

// addTrimmed caches the records of the tasks that retention has removed in an entry. It skips
// explicitly deleted tasks. It also skips tasks that finished before the oldest time in
// trimTimeSamples, because the state has already kept those for longer than the cache would.
func (c *trimmedCache) addTrimmed(a *fsm.Applied) {
	needsRelease := false
	for i := range a.Events {
		ev := &a.Events[i]
		if ev.Kind != fsm.TaskTrimmed || ev.Trim == fsm.TrimDeleted {
			continue
		}
		c.totalTrimmed++
		if c.totalTrimmed%(trimmedSlots/trimSampleIntervals) == 0 {
			copy(c.trimTimeSamples[:], c.trimTimeSamples[1:])
			c.trimTimeSamples[trimSampleIntervals] = a.Stamp
		}
		if ev.Task.FinishedAt >= c.trimTimeSamples[0] {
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

// readAndAdd reads the record of a removed task and caches it. An unreadable record is skipped, as
// if it had already been evicted.
func (c *trimmedCache) readAndAdd(removed fsm.Removed) {
	if t, _, err := c.reader.Read(removed); err == nil {
		c.add(t.Detach())
	}
}

// applyErasures evicts the records that have been deleted since the last call. It clears the whole
// cache if the archive's state no longer lists all of those deletions.
func (c *trimmedCache) applyErasures(archive fsm.Archive) {
	list, complete := archive.ErasuresSince(c.erasuresSeen)
	if !complete {
		list = nil
		c.slots = nil
		c.bytes = 0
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
	return t.HeapBytes()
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

// taskRecord returns a task's record for a waiting client. The record comes from the state or, if
// retention has recently removed it, from the cache. If t is nil, known reports whether the task
// once existed. The caller must hold State.mu.
func (e *Engine) taskRecord(id uint64) (t *fsm.Task, known bool) {
	t, known = e.state.machine.Task(id)
	if t == nil && known {
		t = e.trimmed.get(id)
	}
	return t, known
}

// Trimmed returns the record of a task that retention has recently removed, or nil.
func (e *Engine) Trimmed(id uint64) *fsm.Task {
	e.state.mu.RLock()
	defer e.state.mu.RUnlock()
	return e.trimmed.get(id)
}

// TrimmedWithKey returns the newest matching task with the given unique key among those that retention
// has recently removed, or nil. match must check the key too.
func (e *Engine) TrimmedWithKey(key string, match func(*fsm.Task) bool) *fsm.Task {
	e.state.mu.RLock()
	defer e.state.mu.RUnlock()
	newest := e.trimmed.get(e.trimmed.byKey[key])
	if newest == nil || match(newest) {
		return newest
	}
	newest = nil // that task is in another scope
	for _, slot := range e.trimmed.slots {
		if slot.hasUniqueKey && (newest == nil || slot.task.ID > newest.ID) && match(slot.task) {
			newest = slot.task
		}
	}
	return newest
}
