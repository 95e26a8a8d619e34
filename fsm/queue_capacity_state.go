package fsm

import (
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
)

// admissionState holds back the work that accepted tasks create, when a queue is full or the leader is low on disk or
// memory (S35).
type admissionState struct {
	shortage HoldReason // the resource that the leader was low on at the last tick
	admitAt  int64      // when capacity may be offered again; see Machine.admitCapacityWaiters
	// growth limits how far follow-up tasks may grow queues while the leader is low on disk or
	// memory (see queue_growth.go).
	growth growthLimits
	// startLimits throttles the queues whose running tasks produce more data than there is space
	// for (see queue_starts.go).
	startLimits    startLimits
	deadlockCursor *fsmpb.RoomPlace // the cursor of the deadlock check in queue_capacity_review.go, or nil; immutable

	// An index, which is derived from the task records.
	// waiting holds the tasks that wait for queue capacity, sorted by queue, nesting depth and task
	// id.
	waiting ordered.Set[capacityRequest]
}

func newAdmissionState() admissionState {
	return admissionState{
		growth:      growthLimits{ceilings: ordered.NewMap[string, int64](), stoppedQueues: ordered.NewMap[string, []string]()},
		startLimits: newStartLimits(),
		waiting:     ordered.NewSet(capacityRequest.before),
	}
}

// snapshot adds everything except the index to meta.
func (x *admissionState) snapshot(meta *fsmpb.Meta) {
	meta.Shortage = uint32(x.shortage)
	meta.AdmitAt = x.admitAt
	meta.RoomReview = x.deadlockCursor
	meta.Headroom = x.growth.headroom
	x.startLimits.snapshot(meta)
	for queue, size := range x.growth.ceilings.Scan {
		meta.Ceilings = append(meta.Ceilings, &fsmpb.QueueCeiling{Queue: queue, Size: size})
	}
	for queue, grown := range x.growth.stoppedQueues.Scan {
		meta.Holds = append(meta.Holds, &fsmpb.QueueHold{Queue: queue, Feeds: grown})
	}
}

// loadMeta restores the fields that admissionState.snapshot has added to meta.
func (x *admissionState) loadMeta(meta *fsmpb.Meta) {
	x.shortage = HoldReason(meta.Shortage)
	x.admitAt = meta.AdmitAt
	x.deadlockCursor = meta.RoomReview
	x.growth.headroom = meta.Headroom
	x.startLimits.loadMeta(meta)
	for _, c := range meta.Ceilings {
		x.growth.ceilings.Set(c.Queue, c.Size)
	}
	for _, h := range meta.Holds {
		x.growth.stoppedQueues.Set(h.Queue, h.Feeds)
	}
}

// hasWork reports whether ticks have to continue a deadlock check.
func (x *admissionState) hasWork() bool { return x.deadlockCursor != nil }

// indexTask updates the indexes for the change of a task from old to t. Either may be absent.
func (x *admissionState) indexTask(old, t *Task) {
	if oldRequest, newRequest := capacityRequestOf(old), capacityRequestOf(t); oldRequest != newRequest {
		x.waiting.Delete(oldRequest)
		if newRequest.task != 0 {
			x.waiting.Set(newRequest)
		}
	}
}

// firstFrom returns the first request in the given waiting list. If that list is empty, it returns
// the first request of a later list, or the zero value if there is none.
func (x *admissionState) firstFrom(line capacityLine) capacityRequest {
	return x.requestFrom(capacityRequest{capacityLine: line})
}

// requestFrom returns the first waiting request that is not before from, or the zero value.
func (x *admissionState) requestFrom(from capacityRequest) capacityRequest {
	if x.waiting.Len() == 0 {
		return capacityRequest{}
	}
	var first capacityRequest
	x.waiting.Ascend(from, func(r capacityRequest) bool {
		first = r
		return false
	})
	return first
}

// hasWaiters reports whether any task waits for capacity in the given queue and at the given
// nesting depth.
func (x *admissionState) hasWaiters(line capacityLine) bool {
	return x.firstFrom(line).capacityLine == line
}

// lineHeads yields the first request of each waiting list for queue capacity.
func (x *admissionState) lineHeads(yield func(capacityRequest) bool) {
	for r := x.firstFrom(capacityLine{}); r.task != 0 && yield(r); {
		r = x.firstFrom(capacityLine{r.queue, r.childDepth + 1})
	}
}

// isStoppedByShortage reports whether a queue may start no task while the leader is low on disk or
// memory. That is the case if its follow-up tasks have grown a queue too far, or if it has grown
// too far itself and the disk is nearly full.
func (x *admissionState) isStoppedByShortage(q *queueState) bool {
	if x.shortage == NotHeld {
		return false
	}
	_, held := x.growth.stoppedQueues.Get(q.rec.name)
	return held || x.startLimits.blocksAllStarts(q)
}

// beginDeadlockCheck makes ticks check all waiting tasks for deadlocks, starting from the first.
func (x *admissionState) beginDeadlockCheck() {
	if x.waiting.Len() > 0 {
		x.deadlockCursor = new(fsmpb.RoomPlace)
	}
}
