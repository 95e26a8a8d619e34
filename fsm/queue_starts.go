package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// Steps and results are accepted work, so a lack of capacity must neither reject nor drop them.
// From level 6 on, the queue that produces them starts fewer tasks instead (S51). A queue is short
// of capacity if
//   - its blobs exceed its share plus its reserve (blob_share.go), or
//   - its attempts have made it grow by more than the headroom while the leader is low on disk or
//     memory.
//
// Such a queue is held, and so is a queue whose workflows start children with blobs in it. A held
// queue starts one new task at a time: the next starts when the previous has finished, or after
// heldStartInterval. Workflows that have already started, and their children, are not held, because
// they free capacity when they finish. New tasks are not stopped altogether either, because a batch
// or a signal may be waiting for them. Only when the disk is nearly full does a queue that has
// grown start nothing.

// heldStartInterval is how long a held queue waits for its last new task to finish, before it
// starts the next.
const heldStartInterval = 10 * Second

// isPartOfStartedWorkflow reports whether t belongs to a workflow that has already started.
func (m *Machine) isPartOfStartedWorkflow(t *Task) bool { return m.readyClassOf(t).continuesWork() }

// capacityShortage returns the resource that a queue is short of, or NotHeld.
func (m *Machine) capacityShortage(queue string) HoldReason {
	ceiling, known := m.admission.startLimits.ceilings.Get(queue)
	switch {
	case known && m.admission.shortage != NotHeld && m.storedBytes(queue) > ceiling:
		return m.admission.shortage
	case !m.blobs.fitsShareWithReserve(queue, 0):
		return HeldByBlobs
	}
	return NotHeld
}

// storedBytes returns the part of a queue's size that attempts can increase without a bound. It
// excludes most records of finished tasks, because retention bounds them unless other tasks need
// them.
func (m *Machine) storedBytes(queue string) int64 {
	q := m.queueStates[queue]
	if q == nil {
		return 0
	}
	needed := max(q.retained[pinnedRecord].size.records-DefaultRetainBytes, 0)
	return q.liveBytes + q.blobBytes[Succeeded] + q.blobBytes[Dead] + q.blobBytes[Cancelled] + needed
}

// tightenSizeLimit updates a queue's ceiling when a task starts. The ceiling is the smallest size that
// the queue has had at any start during this shortage, plus the headroom.
func (m *Machine) tightenSizeLimit(queue string) {
	ceilings, ceiling := m.admission.startLimits.ceilings, m.storedBytes(queue)+m.admission.growth.headroom
	if old, known := ceilings.Get(queue); !known || ceiling < old {
		ceilings.Set(queue, ceiling)
	}
}

// exemptFromGrowth raises the ceiling of a new task's queue by the task's size. Other rules limit
// new tasks during a shortage, and a queue must be able to drain the tasks that it receives.
func (m *Machine) exemptFromGrowth(t *Task) {
	if m.admission.shortage == NotHeld {
		return
	}
	if ceiling, known := m.admission.startLimits.ceilings.Get(t.Queue); known {
		m.admission.startLimits.ceilings.Set(t.Queue, ceiling+m.liveBytes(t))
	}
}

// limitStarts holds the queue of t if it is short of capacity. Call it after t has started.
func (m *Machine) limitStarts(t *Task) {
	if (m.blobs.usedBytes == 0 && m.admission.shortage == NotHeld) || !m.atLevel(feature.Shares) {
		return
	}
	if m.admission.shortage != NotHeld {
		m.tightenSizeLimit(t.Queue)
	}
	m.throttleIfOutOfSpace(t, t.Queue)
	if h, held := m.admission.startLimits.holds.Get(t.Queue); held && !m.isPartOfStartedWorkflow(t) {
		h.task, h.since = t.ID, m.now
		m.admission.startLimits.holds.Set(t.Queue, h)
	}
}

// throttleIfOutOfSpace holds the queue of t if shortQueue, which may be the same queue, is short of capacity
// even after finished tasks have been evicted.
func (m *Machine) throttleIfOutOfSpace(t *Task, shortQueue string) {
	m.evictUntilFits(shortQueue, 0, m.blobs.fitsShareWithReserve)
	reason := m.capacityShortage(shortQueue)
	if reason == NotHeld {
		return
	}
	h, held := m.admission.startLimits.holds.Get(t.Queue)
	if !held {
		h.task, h.since = t.ID, m.now
	}
	h.shortQueue, h.reason = shortQueue, reason
	m.admission.startLimits.holds.Set(t.Queue, h)
}

// limitChildBlobs holds the queue of the outermost workflow if new child tasks have blobs, and
// their queue is short of capacity. Call it after the child tasks are created.
func (m *Machine) limitChildBlobs(caller *Task, calls []*fsmpb.Park) {
	if m.blobs.usedBytes == 0 || !m.atLevel(feature.Shares) {
		return
	}
	for _, p := range calls {
		if record.BlobsFromSpec(p.GetCall()) != nil {
			m.throttleIfOutOfSpace(m.outermostCaller(caller), queueName(p.Call.GetQueue()))
		}
	}
}

// outermostCaller returns the outermost workflow that waits for caller, directly or through other
// workflows. It returns caller if there is none.
func (m *Machine) outermostCaller(caller *Task) *Task {
	for n := 0; caller.IsChild() && n < maxAncestors; n++ {
		above, _ := m.findWaitingCaller(caller.Extras.Follows, caller.ID)
		if above == nil {
			break
		}
		caller = above
	}
	return caller
}

// reviewHold returns h as it should be now, without storing it. The reason is NotHeld if the hold
// is over.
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
	if m.admission.startLimits.holds.Len() == 0 {
		return 0
	}
	for _, h := range m.admission.startLimits.holds.Scan {
		if m.reviewHold(h) != h {
			return m.now
		}
		if h.task != 0 {
			due = base.Earliest(due, base.AddTime(h.since, heldStartInterval))
		}
	}
	return due
}

// reviewStartHolds updates or releases the start holds at the end of every tick. exhausted
// specifies whether the tick reports that the leader's disk is nearly full.
func (m *Machine) reviewStartHolds(exhausted bool) {
	starts := &m.admission.startLimits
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
