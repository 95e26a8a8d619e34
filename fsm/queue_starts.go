package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// Steps and results are accepted work, so lack of room can neither reject nor drop them. From level 6 on, the queue that
// produces them starts less instead (S51). A queue lacks room if
//
//   - it holds more blobs than its share and its reserve (blob_share.go), or
//   - its attempts have made it grow by more than the headroom while the leader is low on disk or memory.
//
// Such a queue is held, and so is one whose workflows start children with blobs in it. A held queue starts one new task at a
// time: the next one when the last has finished, or after heldStartInterval. Workflows that have begun, and their children, are
// not held, because they free room when they finish. Neither are new tasks stopped altogether, because a batch or a signal
// may wait for them. Only when the disk is nearly full does a queue that has grown start nothing.

// heldStartInterval is how long a held queue waits for the new task that it has started last.
const heldStartInterval = 10 * Second

// continuesWork reports whether t belongs to a workflow that has begun.
func (m *Machine) continuesWork(t *Task) bool { return m.readyClassOf(t).continuesWork() }

// capacityShortage returns what a queue lacks, or NotHeld.
func (m *Machine) capacityShortage(queue string) HoldReason {
	ceiling, known := m.admission.starts.ceilings.Get(queue)
	switch {
	case known && m.admission.shortage != NotHeld && m.storedBytes(queue) > ceiling:
		return m.admission.shortage
	case !m.blobs.fitsReserve(queue, 0):
		return HeldByBlobs
	}
	return NotHeld
}

// storedBytes returns the part of a queue's size that attempts can raise without a bound. Retention bounds the records of
// finished tasks, unless other tasks need them.
func (m *Machine) storedBytes(queue string) int64 {
	q := m.queueStates[queue]
	if q == nil {
		return 0
	}
	needed := max(q.retained[neededRecord].size.records-DefaultRetainBytes, 0)
	return q.liveBytes + q.blobBytes[Succeeded] + q.blobBytes[Dead] + q.blobBytes[Cancelled] + needed
}

// lowerCeiling lets a queue grow by the headroom from the smallest size that it has had at a start during this shortage.
func (m *Machine) lowerCeiling(queue string) {
	ceilings, ceiling := m.admission.starts.ceilings, m.storedBytes(queue)+m.admission.growth.headroom
	if old, known := ceilings.Get(queue); !known || ceiling < old {
		ceilings.Set(queue, ceiling)
	}
}

// exemptFromGrowth raises the ceiling of a new task's queue by its size. Other rules limit new tasks during a shortage, and a
// queue must be able to drain what it is fed.
func (m *Machine) exemptFromGrowth(t *Task) {
	if m.admission.shortage == NotHeld {
		return
	}
	if ceiling, known := m.admission.starts.ceilings.Get(t.Queue); known {
		m.admission.starts.ceilings.Set(t.Queue, ceiling+m.liveBytes(t))
	}
}

// limitStarts follows the start of a task, and holds its queue if that lacks room.
func (m *Machine) limitStarts(t *Task) {
	if (m.blobs.usedBytes == 0 && m.admission.shortage == NotHeld) || !m.atLevel(feature.Shares) {
		return
	}
	if m.admission.shortage != NotHeld {
		m.lowerCeiling(t.Queue)
	}
	m.holdIfShort(t, t.Queue)
	if h, held := m.admission.starts.holds.Get(t.Queue); held && !m.continuesWork(t) {
		h.task, h.since = t.ID, m.now
		m.admission.starts.holds.Set(t.Queue, h)
	}
}

// holdIfShort holds the queue of t if another one, or that queue itself, lacks room even without its spare tasks.
func (m *Machine) holdIfShort(t *Task, shortQueue string) {
	m.evictUntilFits(shortQueue, 0, m.blobs.fitsReserve)
	reason := m.capacityShortage(shortQueue)
	if reason == NotHeld {
		return
	}
	h, held := m.admission.starts.holds.Get(t.Queue)
	if !held {
		h.task, h.since = t.ID, m.now
	}
	h.shortQueue, h.reason = shortQueue, reason
	m.admission.starts.holds.Set(t.Queue, h)
}

// limitChildBlobs follows the creation of child tasks, and holds the queue of the outermost workflow if their blobs lack room.
func (m *Machine) limitChildBlobs(caller *Task, calls []*fsmpb.Park) {
	if m.blobs.usedBytes == 0 || !m.atLevel(feature.Shares) {
		return
	}
	for _, p := range calls {
		if record.BlobsFromSpec(p.GetCall()) != nil {
			m.holdIfShort(m.outermostCaller(caller), queueName(p.Call.GetQueue()))
		}
	}
}

// outermostCaller returns the workflow that waits for caller, through any others, or caller itself.
func (m *Machine) outermostCaller(caller *Task) *Task {
	for n := 0; caller.IsChild() && n < maxAncestors; n++ {
		above, _ := m.findOpenCall(caller.Extras.Follows, caller.ID)
		if above == nil {
			break
		}
		caller = above
	}
	return caller
}

// reviewHold returns what a hold should be now. Its reason is NotHeld if it has ended.
func (m *Machine) reviewHold(h startHold) startHold {
	h.reason = m.capacityShortage(h.shortQueue)
	waited := base.AddTime(h.since, heldStartInterval) <= m.now && !base.Mutated("S51b")
	if waited || !m.searchIndex.IsUnfinished(h.task) {
		h.task, h.since = 0, 0
	}
	return h
}

// startHoldsDue returns when a tick has to review the holds, or 0.
func (m *Machine) startHoldsDue() (due int64) {
	if m.admission.starts.holds.Len() == 0 {
		return 0
	}
	for _, h := range m.admission.starts.holds.Scan {
		if m.reviewHold(h) != h {
			return m.now
		}
		if h.task != 0 {
			due = base.Earliest(due, base.AddTime(h.since, heldStartInterval))
		}
	}
	return due
}

// reviewStartHolds is the end of every tick. exhausted is what that tick says of the disk.
func (m *Machine) reviewStartHolds(exhausted bool) {
	starts := &m.admission.starts
	diskChanged := starts.exhausted != exhausted
	starts.exhausted = exhausted
	if m.admission.shortage == NotHeld {
		starts.ceilings.Clear()
	}
	for _, queue := range starts.holds.Keys() {
		old, _ := starts.holds.Get(queue)
		h := m.reviewHold(old)
		if h.reason == NotHeld {
			starts.holds.Delete(queue)
		} else {
			starts.holds.Set(queue, h)
		}
		if (h != old || diskChanged) && m.queueStates[queue] != nil {
			m.emit(Event{Kind: QueueOpened, Name: queue})
		}
	}
}
