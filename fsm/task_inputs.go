package fsm

import (
	"cmp"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/rights"
)

// A task's inputs are the earlier tasks whose results it can read: the tasks that it depends on,
// and the task or the batch's tasks that it is a follow-up of. From feature level 4 on, retention
// keeps the records of a task's inputs, and those of a workflow's child tasks (S26).
//
// A task that needs a record holds a pin on it, which is a reference that protects the record from
// retention. There are two strengths:
//   - An unfinished task holds the stronger pin, pinWhileUnfinished. No limit removes the record.
//   - A Dead or Cancelled task holds the weaker pin, pinForRetry, in case it is retried. Only the
//     limits for dead letters remove the record.
//
// The pins are an index, which is derived from the records.

// pinStrength specifies how strongly a record is protected from retention.
type pinStrength uint8

const (
	noPin pinStrength = iota
	pinForRetry
	pinWhileUnfinished
)

// pinCounts holds the number of pins of each strength on a record.
type pinCounts [pinWhileUnfinished + 1]int32

func (p pinCounts) strongest() pinStrength {
	switch {
	case p[pinWhileUnfinished] > 0:
		return pinWhileUnfinished
	case p[pinForRetry] > 0:
		return pinForRetry
	}
	return noPin
}

// pinHeldBy returns how strongly t protects the records of its inputs and its child tasks from
// retention.
func pinHeldBy(t *Task) pinStrength {
	switch t.State {
	case 0, Succeeded:
		return noPin
	case Dead, Cancelled:
		return pinForRetry
	}
	return pinWhileUnfinished
}

// replace returns the counts after one reference that protects a record from retention (a pin) has
// changed its strength from oldPin to newPin.
func (p pinCounts) replace(oldPin, newPin pinStrength) pinCounts {
	p[oldPin]--
	p[newPin]++
	p[noPin] = 0
	return p
}

func storePinCounts(counts map[uint64]pinCounts, key uint64, p pinCounts) {
	counts[key] = p
	if p == (pinCounts{}) {
		delete(counts, key)
	}
}

// replacePinOnTask changes the strength of one reference that protects a task from retention (a
// pin). Either strength may be noPin, which adds or removes the reference.
func (m *Machine) replacePinOnTask(id uint64, oldPin, newPin pinStrength) {
	before := m.retention.pinnedTasks[id]
	after := before.replace(oldPin, newPin)
	set := func() { storePinCounts(m.retention.pinnedTasks, id, after) }
	if before.strongest() != after.strongest() && m.searchIndex.HasFinished(id) {
		m.repositionRecord(id, set)
	} else if oldPin != newPin {
		set()
	}
}

// replacePinOnBatchTasks changes the strength of one reference that protects all tasks of a batch
// from retention (a pin). The batch has n tasks, whose ids start at first.
func (m *Machine) replacePinOnBatchTasks(batch, first, n uint64, oldPin, newPin pinStrength) {
	if oldPin == newPin || n == 0 {
		return
	}
	before := m.retention.pinnedBatches[batch]
	storePinCounts(m.retention.pinnedBatches, batch, before.replace(oldPin, newPin))
	m.repositionRecords(&fsmpb.Relisting{Batch: batch, First: first, Last: first + n - 1, New: int64(before.strongest())})
}

// indexPins updates the references (pins) by which a task protects its inputs and its child tasks
// from retention, when t replaces old. Either task may be record.Absent.
func (m *Machine) indexPins(old, t *Task) {
	oldPin, newPin := pinHeldBy(old), pinHeldBy(t)
	x := cmp.Or(t.Extras, old.Extras)
	if oldPin != newPin {
		m.spendBudget((len(x.After) + old.Steps().Len()) / itemsScannedPerBudgetUnit)
	}
	if x.ReadsInputs && oldPin != newPin && !base.Mutated("S26") {
		for _, p := range x.After {
			m.replacePinOnTask(p.Task, oldPin, newPin)
		}
		if x.Follows != 0 {
			m.replacePinOnTask(x.Follows, oldPin, newPin)
		}
		if x.FollowsBatch != 0 {
			m.replacePinOnBatchTasks(x.FollowsBatch, x.BatchFirst, uint64(x.BatchTotal), oldPin, newPin)
		}
	}
	a, b := old.Steps(), t.Steps()
	if a == b && oldPin == newPin {
		return
	}
	removed, added := a.NeededChildren(), b.NeededChildren()
	removedCalls, addedCalls := a.Calls, b.Calls
	// The task protects its children from retention as strongly as before, so only the children
	// that were added or removed need an update. These are usually few.
	if oldPin == newPin {
		removed, added = diffAppendOnlySlices(removed, added)
		removedCalls, addedCalls = trimCommonEnds(removedCalls, addedCalls)
	}
	m.replacePinsOnChildren(added, addedCalls, noPin, newPin)
	m.replacePinsOnChildren(removed, removedCalls, oldPin, noPin)
}

func (m *Machine) replacePinsOnChildren(finished []uint64, open []*Wait, oldPin, newPin pinStrength) {
	for _, id := range finished {
		m.replacePinOnTask(id, oldPin, newPin)
	}
	for _, w := range open {
		// A child task without a fencing token in w was started below feature level 4. Such
		// children are not protected from retention.
		if w.Fence != 0 {
			m.replacePinOnTask(w.Task, oldPin, newPin)
		}
	}
}

// diffAppendOnlySlices returns the items to remove from a and to add to it in order to get b. If b
// was made by appending to a in place, the result is just the appended items. Otherwise it does not
// compare items, and returns all of a as removed and all of b as added.
func diffAppendOnlySlices[E any](a, b []E) (removed, added []E) {
	if len(a) <= len(b) && (len(a) == 0 || &a[0] == &b[0]) {
		return nil, b[len(a):]
	}
	return a, b
}

// trimCommonEnds returns a and b without their common prefix and suffix.
func trimCommonEnds(a, b []*Wait) (restOfA, restOfB []*Wait) {
	for len(a) > 0 && len(b) > 0 && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	for len(a) > 0 && len(b) > 0 && a[len(a)-1] == b[len(b)-1] {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	return a, b
}

// requiredPin returns how strongly a batch must protect its own tasks from retention. Their records
// are needed by follow-ups that the batch has not submitted yet, by dependent tasks that have not
// been created yet, and by a client that collects the batch's results.
func (r *batchRecord) requiredPin() pinStrength {
	followed := len(r.followUp)+len(r.onSuccess) > 0
	switch {
	case !r.pinsInputs || r.committedAt == 0:
		return noPin
	case r.holdsResults(), followed && r.finishedAt == 0, r.createdCount < r.taskCount && r.parentIndexLimit > 0:
		return pinWhileUnfinished
	case followed:
		return pinForRetry
	}
	return noPin
}

// setBatchOwnPin sets how strongly a batch itself protects its tasks from retention.
func (m *Machine) setBatchOwnPin(b *batchState, newPin pinStrength) {
	m.replacePinOnBatchTasks(b.rec.id, b.rec.firstTaskID, b.rec.taskCount, b.retentionProtection, newPin)
	b.retentionProtection = newPin
}

// MayRead reports whether a task may read one of its inputs. Any client that may submit to a queue
// can name any of its tasks as a parent, so a parent is readable only if the token that submitted t
// may read it.
func (m *Machine) MayRead(t, input *Task) bool {
	if t.Maker == 0 || t.Maker == input.Maker || len(t.Extras.After) == 0 {
		return true
	}
	token := m.allTokens.Numbered(t.Maker)
	return token != nil && token.Rights.May(rights.Read, input.Queue)
}
