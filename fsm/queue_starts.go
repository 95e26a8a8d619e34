package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// This file throttles queues that are short of space.
//
// Workflow steps and results come from tasks that were already accepted, so they must not be
// rejected or dropped for lack of space (S51). From feature level 6 on, the queue that produces
// them starts fewer tasks instead. A queue is short of space in two cases:
//   - Its blobs exceed its share of blob storage by more than a quarter of the cluster's limit
//     (blob_share.go).
//   - The leader is low on disk or memory, and the queue's attempts have made it grow by more bytes
//     than the leader allows (the headroom).
//
// A queue is throttled if it is short of space, or if its workflows start child tasks with blobs in
// a queue that is. A throttled queue starts one new task at a time. The next task starts when the
// previous one has finished, or after maxThrottledStartInterval.
//
// Throttling does not apply to workflows that have already started, or to their child tasks,
// because they free space when they finish. It does not stop new tasks altogether either, because a
// batch or a signal may be waiting for them. Only when the disk is nearly full does a queue that
// has grown too far start nothing.

// maxThrottledStartInterval applies to a queue that is short of space, and so starts one new task at a
// time. It is the longest time that the queue waits for that task to finish before it starts the
// next.
const maxThrottledStartInterval = 10 * Second

// isPartOfStartedWorkflow reports whether t belongs to a workflow that has already started.
func (m *Machine) isPartOfStartedWorkflow(t *Task) bool {
	return m.capabilityGroupKeyOf(t).belongsToStartedWorkflow()
}

// spaceShortageReason returns the kind of space that a queue is short of: disk, memory or blob
// storage. It returns NotHeld if the queue has enough space.
func (m *Machine) spaceShortageReason(queue string) HoldReason {
	ceiling, known := m.admission.queueThrottles.thresholdBytesByQueue.Get(queue)
	switch {
	case known && m.admission.scarceResource != NotHeld && m.storedBytes(queue) > ceiling:
		return m.admission.scarceResource
	case !m.blobs.fitsLimitForRunningTasks(queue, 0):
		return HeldByBlobs
	}
	return NotHeld
}

// storedBytes returns the size of a queue for the purpose of throttling. It counts the data that
// can keep growing while the queue runs tasks:
//   - the unfinished tasks
//   - the blobs of finished tasks
//   - the finished tasks that other tasks still need, as far as they exceed DefaultRetainBytes
//
// Other finished tasks do not count, because retention limits their size.
func (m *Machine) storedBytes(queue string) int64 {
	q := m.queueStates[queue]
	if q == nil {
		return 0
	}
	needed := max(q.retentionLists[pinnedRecord].size.recordBytes-DefaultRetainBytes, 0)
	return q.liveBytes + q.blobBytes[Succeeded] + q.blobBytes[Dead] + q.blobBytes[Cancelled] + needed
}

// updateThrottleThreshold updates the size above which a queue is throttled. Call it when a task
// starts while the leader is low on disk or memory. It sets the threshold to the queue's current
// size plus the growth that the leader allows, unless the queue already has a lower threshold.
func (m *Machine) updateThrottleThreshold(queue string) {
	ceilings, ceiling := m.admission.queueThrottles.thresholdBytesByQueue, m.storedBytes(queue)+m.admission.followUpGrowthLimits.allowedGrowthBytes
	if old, known := ceilings.Get(queue); !known || ceiling < old {
		ceilings.Set(queue, ceiling)
	}
}

// raiseThrottleThresholdForNewTask adds the size of the new task t to the size above which t's
// queue is throttled. It does so only while the leader is low on disk or memory.
//
// New tasks must not cause throttling, because a queue must be able to run the tasks that it
// receives. Other rules limit how many tasks are accepted at such times.
func (m *Machine) raiseThrottleThresholdForNewTask(t *Task) {
	if m.admission.scarceResource == NotHeld {
		return
	}
	if ceiling, known := m.admission.queueThrottles.thresholdBytesByQueue.Get(t.Queue); known {
		m.admission.queueThrottles.thresholdBytesByQueue.Set(t.Queue, ceiling+m.liveBytes(t))
	}
}

// throttleAfterTaskStart throttles the queue of t to one new task at a time, if the queue is short of space.
// Call it after t has started.
func (m *Machine) throttleAfterTaskStart(t *Task) {
	if (m.blobs.usedBytes == 0 && m.admission.scarceResource == NotHeld) || !m.atLevel(feature.Shares) {
		return
	}
	if m.admission.scarceResource != NotHeld {
		m.updateThrottleThreshold(t.Queue)
	}
	m.throttleIfOutOfSpace(t, t.Queue)
	if h, held := m.admission.queueThrottles.throttleByQueue.Get(t.Queue); held && !m.isPartOfStartedWorkflow(t) {
		h.awaitedTaskID, h.waitStartedAt = t.ID, m.now
		m.admission.queueThrottles.throttleByQueue.Set(t.Queue, h)
	}
}

// throttleIfOutOfSpace throttles the queue of t to one new task at a time, if shortQueue is short
// of space even after finished tasks have been evicted. shortQueue may be t's own queue.
func (m *Machine) throttleIfOutOfSpace(t *Task, shortQueue string) {
	m.evictUntilFits(shortQueue, 0, m.blobs.fitsLimitForRunningTasks)
	reason := m.spaceShortageReason(shortQueue)
	if reason == NotHeld {
		return
	}
	h, held := m.admission.queueThrottles.throttleByQueue.Get(t.Queue)
	if !held {
		h.awaitedTaskID, h.waitStartedAt = t.ID, m.now
	}
	h.shortQueue, h.reason = shortQueue, reason
	m.admission.queueThrottles.throttleByQueue.Set(t.Queue, h)
}

// throttleIfChildQueuesLackSpace slows down a queue whose workflows start child tasks with blobs.
// If such a child of the workflow caller is in a queue that is short of space, the queue of the
// outermost calling workflow is throttled to one new task at a time. Call it after the child tasks
// are created.
func (m *Machine) throttleIfChildQueuesLackSpace(caller *Task, requests []*fsmpb.Park) {
	if m.blobs.usedBytes == 0 || !m.atLevel(feature.Shares) {
		return
	}
	for _, p := range requests {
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

// recomputeThrottle returns an up-to-date copy of one queue's throttling state, and stores nothing.
// The copy's reason is NotHeld if the queue no longer has to be throttled.
func (m *Machine) recomputeThrottle(throttle queueThrottle) queueThrottle {
	throttle.reason = m.spaceShortageReason(throttle.shortQueue)
	waited := base.AddTime(throttle.waitStartedAt, maxThrottledStartInterval) <= m.now && !base.Mutated("S51b")
	if waited || !m.searchIndex.IsUnfinished(throttle.awaitedTaskID) {
		throttle.awaitedTaskID, throttle.waitStartedAt = 0, 0
	}
	return throttle
}

// nextThrottleCheckTime returns the time at which a tick must next check the throttled queues, or 0 for
// never.
func (m *Machine) nextThrottleCheckTime() (due int64) {
	if m.admission.queueThrottles.throttleByQueue.Len() == 0 {
		return 0
	}
	for _, h := range m.admission.queueThrottles.throttleByQueue.Scan {
		if m.recomputeThrottle(h) != h {
			return m.now
		}
		if h.awaitedTaskID != 0 {
			due = base.Earliest(due, base.AddTime(h.waitStartedAt, maxThrottledStartInterval))
		}
	}
	return due
}

// updateQueueThrottles runs at the end of every tick, and checks the queues that are throttled for
// lack of space. It lets a queue start its next task when that is due, and ends the throttling when
// there is space again. diskNearlyFull is the tick's report on the leader's disk.
func (m *Machine) updateQueueThrottles(diskNearlyFull bool) {
	throttles := &m.admission.queueThrottles
	diskChanged := throttles.diskNearlyFull != diskNearlyFull
	throttles.diskNearlyFull = diskNearlyFull
	if m.admission.scarceResource == NotHeld {
		throttles.thresholdBytesByQueue.Clear()
	}
	for _, queue := range throttles.throttleByQueue.Keys() {
		old, _ := throttles.throttleByQueue.Get(queue)
		h := m.recomputeThrottle(old)
		if h.reason == NotHeld {
			throttles.throttleByQueue.Delete(queue)
		} else {
			throttles.throttleByQueue.Set(queue, h)
		}
		if (h != old || diskChanged) && m.queueStates[queue] != nil {
			m.emit(Event{Kind: QueueOpened, Name: queue})
		}
	}
}
