package fsm

import (
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
)

// admissionState holds back the work that accepted tasks create, when a queue is full or the leader is low on disk or
// memory (S35).
type admissionState struct {
	scarceResource      HoldReason // the resource that the leader was low on at the last tick
	nextCapacityOfferAt int64      // when capacity may be offered again; see Machine.admitCapacityWaiters
	// followUpGrowthLimits limits how far follow-up tasks may grow queues while the leader is low on disk or
	// memory (see queue_growth.go).
	followUpGrowthLimits growthLimits
	// queueThrottles throttles the queues whose running tasks produce more data than there is space
	// for (see queue_starts.go).
	queueThrottles queueThrottleTable
	deadlockCursor *fsmpb.RoomPlace // the cursor of the deadlock check in queue_capacity_review.go, or nil; immutable

	// capacityWaiters holds the tasks that wait for queue capacity, sorted by queue, nesting depth
	// and task id. It is an index, which is derived from the task records.
	capacityWaiters ordered.Set[capacityRequest]
}

func newAdmissionState() admissionState {
	return admissionState{
		followUpGrowthLimits: growthLimits{maxBytesByQueue: ordered.NewMap[string, int64](), overfullQueuesByStoppedQueue: ordered.NewMap[string, []string]()},
		queueThrottles:       newQueueThrottleTable(),
		capacityWaiters:      ordered.NewSet(capacityRequest.before),
	}
}

// snapshot adds the admission state to meta. It omits capacityWaiters, which is rebuilt from the
// task records.
func (x *admissionState) snapshot(meta *fsmpb.Meta) {
	meta.Shortage = uint32(x.scarceResource)
	meta.AdmitAt = x.nextCapacityOfferAt
	meta.RoomReview = x.deadlockCursor
	meta.Headroom = x.followUpGrowthLimits.allowedGrowthBytes
	x.queueThrottles.snapshot(meta)
	for queue, size := range x.followUpGrowthLimits.maxBytesByQueue.Scan {
		meta.Ceilings = append(meta.Ceilings, &fsmpb.QueueCeiling{Queue: queue, Size: size})
	}
	for queue, grown := range x.followUpGrowthLimits.overfullQueuesByStoppedQueue.Scan {
		meta.Holds = append(meta.Holds, &fsmpb.QueueHold{Queue: queue, Feeds: grown})
	}
}

// loadMeta restores the fields that admissionState.snapshot has added to meta.
func (x *admissionState) loadMeta(meta *fsmpb.Meta) {
	x.scarceResource = HoldReason(meta.Shortage)
	x.nextCapacityOfferAt = meta.AdmitAt
	x.deadlockCursor = meta.RoomReview
	x.followUpGrowthLimits.allowedGrowthBytes = meta.Headroom
	x.queueThrottles.loadMeta(meta)
	for _, c := range meta.Ceilings {
		x.followUpGrowthLimits.maxBytesByQueue.Set(c.Queue, c.Size)
	}
	for _, h := range meta.Holds {
		x.followUpGrowthLimits.overfullQueuesByStoppedQueue.Set(h.Queue, h.Feeds)
	}
}

// hasWork reports whether ticks have to continue a deadlock check.
func (x *admissionState) hasWork() bool { return x.deadlockCursor != nil }

// indexTask updates the indexes for the change of a task from old to t. Either may be absent.
func (x *admissionState) indexTask(old, t *Task) {
	if oldRequest, newRequest := capacityRequestOf(old), capacityRequestOf(t); oldRequest != newRequest {
		x.capacityWaiters.Delete(oldRequest)
		if newRequest.taskID != 0 {
			x.capacityWaiters.Set(newRequest)
		}
	}
}

// firstRequestInOrAfterList returns the first request in the given waiting list. If that list is empty, it returns
// the first request of a later list, or the zero value if there is none.
func (x *admissionState) firstRequestInOrAfterList(waitList capacityWaitListKey) capacityRequest {
	return x.firstRequestAtOrAfter(capacityRequest{capacityWaitListKey: waitList})
}

// firstRequestAtOrAfter returns the first entry of capacityWaiters that does not sort before start.
// It returns the zero value if there is none.
func (x *admissionState) firstRequestAtOrAfter(start capacityRequest) capacityRequest {
	if x.capacityWaiters.Len() == 0 {
		return capacityRequest{}
	}
	var first capacityRequest
	x.capacityWaiters.Ascend(start, func(r capacityRequest) bool {
		first = r
		return false
	})
	return first
}

// hasWaiters reports whether any task waits for capacity in the given queue and at the given
// nesting depth.
func (x *admissionState) hasWaiters(waitList capacityWaitListKey) bool {
	return x.firstRequestInOrAfterList(waitList).capacityWaitListKey == waitList
}

// firstRequestPerWaitList yields the entry of the first task in each list of tasks that wait for
// queue capacity.
func (x *admissionState) firstRequestPerWaitList(yield func(capacityRequest) bool) {
	for r := x.firstRequestInOrAfterList(capacityWaitListKey{}); r.taskID != 0 && yield(r); {
		r = x.firstRequestInOrAfterList(capacityWaitListKey{r.queue, r.childDepth + 1})
	}
}

// isStoppedByShortage reports whether q may start no task because the leader is low on disk or
// memory. That is the case in two situations:
//   - The follow-up tasks from q have taken some queue above its temporary size limit (see
//     queue_growth.go).
//   - The disk is nearly full, and q is throttled because of its own size (see queue_starts.go).
func (x *admissionState) isStoppedByShortage(q *queueState) bool {
	if x.scarceResource == NotHeld {
		return false
	}
	_, held := x.followUpGrowthLimits.overfullQueuesByStoppedQueue.Get(q.rec.name)
	return held || x.queueThrottles.isQueueStoppedForFullDisk(q)
}

// beginDeadlockCheck makes ticks check all waiting tasks for deadlocks, starting from the first.
func (x *admissionState) beginDeadlockCheck() {
	if x.capacityWaiters.Len() > 0 {
		x.deadlockCursor = new(fsmpb.RoomPlace)
	}
}
