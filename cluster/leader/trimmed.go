package leader

import "github.com/taskraft/taskraft/fsm"

const (
	trimmedSlots    = 1 << 16
	trimmedMarks    = 8
	maxTrimmedBytes = 16 << 20
	trimmedOverhead = 256 // of a record beside its payload and result
)

// trimmed keeps the records that retention has removed last. A queue may keep none at all, and
// somebody who waits for a task may ask a moment after its end: between two calls, or while
// another master takes over. Every master keeps them, guarded by State.mu. A record has the slot
// of its id, and ids are dense, so the slots hold the newest tasks.
type trimmed struct {
	slots []trimmedSlot     // nil until the first record is trimmed
	byKey map[string]uint64 // the newest task of each unique key
	bytes int
	hand  int // the next slot to clear when the records take too much memory

	erased uint64 // the erasures that it has followed
	reader fsm.RemovedReader

	count int                     // records that were trimmed
	marks [trimmedMarks + 1]int64 // when, at equal steps of that count; the first is trimmedSlots records ago or more
}

// trimmedSlot has a record with its size: when it goes, it has long left the processor's caches.
type trimmedSlot struct {
	task  *fsm.Task
	size  int
	keyed bool // it has a unique key
}

// applied takes in what an entry has trimmed, except what somebody has deleted, and what ended before as many
// others were trimmed as there are slots: the table has kept that longer than they would have.
func (x *trimmed) applied(a *fsm.Applied) {
	unreleased := false
	for i := range a.Events {
		ev := &a.Events[i]
		if ev.Kind != fsm.TaskTrimmed || ev.Trim == fsm.TrimDeleted {
			continue
		}
		if x.count++; x.count%(trimmedSlots/trimmedMarks) == 0 {
			copy(x.marks[:], x.marks[1:])
			x.marks[trimmedMarks] = a.Stamp
		}
		if ev.Task.FinishedAt >= x.marks[0] {
			x.read(ev.Removed())
			unreleased = true
		} else if x.bytes > 0 {
			x.set(int(ev.ID%trimmedSlots), nil)
		}
	}
	if unreleased {
		x.reader.Release()
	}
}

// read adds a removed task. One that cannot be read is left out, as if it had been trimmed longer ago.
func (x *trimmed) read(removed fsm.Removed) {
	if t, _, err := x.reader.Read(removed); err == nil {
		x.add(t.Detach())
	}
}

// erase drops the records that were deleted since the last call.
func (x *trimmed) erase(archive fsm.Archive) {
	list, all := archive.ErasuresSince(x.erased)
	if !all {
		list, x.slots, x.bytes = nil, nil, 0
		x.byKey = nil
	}
	x.erased = archive.Erased
	for _, e := range list {
		if x.get(e.GetTask()) != nil {
			x.set(int(e.GetTask()%trimmedSlots), nil)
		}
		for i := 0; e.GetTask() == 0 && x.bytes > 0 && i < trimmedSlots; i++ {
			if t := x.slots[i].task; t != nil && (t.Queue == e.GetQueue() || e.GetQueue() == fsm.EveryQueue) {
				x.set(i, nil)
			}
		}
	}
}

func (x *trimmed) add(t *fsm.Task) {
	if x.slots == nil {
		x.slots = make([]trimmedSlot, trimmedSlots)
		x.byKey = make(map[string]uint64)
	}
	x.set(int(t.ID%trimmedSlots), t)
	for x.bytes > maxTrimmedBytes {
		x.set(x.hand, nil)
		x.hand = (x.hand + 1) % trimmedSlots
	}
}

// set replaces the record in a slot.
func (x *trimmed) set(slot int, t *fsm.Task) {
	old := x.slots[slot]
	if old.keyed && x.byKey[old.task.Extras.UniqueKey] == old.task.ID {
		delete(x.byKey, old.task.Extras.UniqueKey)
	}
	keyed := t != nil && t.Extras != nil && t.Extras.UniqueKey != ""
	if keyed {
		x.byKey[t.Extras.UniqueKey] = max(x.byKey[t.Extras.UniqueKey], t.ID)
	}
	size := trimmedSize(t)
	x.bytes += size - old.size
	x.slots[slot] = trimmedSlot{t, size, keyed}
}

func trimmedSize(t *fsm.Task) int {
	if t == nil {
		return 0
	}
	return trimmedOverhead + len(t.Payload) + len(t.Result) + t.Steps().MemorySize()
}

// get returns the record of a task, or nil.
func (x *trimmed) get(id uint64) *fsm.Task {
	if x.slots == nil {
		return nil
	}
	if t := x.slots[id%trimmedSlots].task; t != nil && t.ID == id {
		return t
	}
	return nil
}

// record returns a task for somebody who waits for its end: its record, also if that was trimmed a
// moment ago. known is as in fsm.Machine.Task. Called with State.mu held.
func (e *Engine) record(id uint64) (t *fsm.Task, known bool) {
	if t, known = e.table.machine.Task(id); t == nil && known {
		t = e.trimmed.get(id)
	}
	return t, known
}

// Trimmed returns the record of a task that retention has removed a moment ago, or nil.
func (e *Engine) Trimmed(id uint64) *fsm.Task {
	e.table.mu.RLock()
	defer e.table.mu.RUnlock()
	return e.trimmed.get(id)
}

// TrimmedWithKey is like Trimmed, for the newest such task with a unique key.
func (e *Engine) TrimmedWithKey(key string) *fsm.Task {
	e.table.mu.RLock()
	defer e.table.mu.RUnlock()
	return e.trimmed.get(e.trimmed.byKey[key])
}
