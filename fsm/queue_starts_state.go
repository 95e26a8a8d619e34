package fsm

import (
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
)

// queueThrottleTable tracks the queues that start fewer tasks because they are short of capacity
// (queue_starts.go). It is empty while there is enough capacity.
type queueThrottleTable struct {
	diskNearlyFull        bool                               // the leader's disk was nearly full at the last tick
	thresholdBytesByQueue ordered.Map[string, int64]         // queue → the size up to which it may grow during this shortage
	throttleByQueue       ordered.Map[string, queueThrottle] // keyed by the held queue
}

// queueThrottle is the state of a queue that is throttled for lack of space. Such a queue starts one
// new task at a time.
type queueThrottle struct {
	// shortQueue is the queue that lacks space. It is either the throttled queue itself, or a queue
	// in which its workflows start child tasks.
	shortQueue string
	reason     HoldReason
	// awaitedTaskID is the task that the queue waits for, which is usually the last new task that it has
	// started. The next new task starts when this one finishes, or after maxThrottledStartInterval. It is 0
	// if the next one may start.
	awaitedTaskID uint64
	waitStartedAt int64 // when the wait for task to finish began
}

func newQueueThrottleTable() queueThrottleTable {
	return queueThrottleTable{thresholdBytesByQueue: ordered.NewMap[string, int64](), throttleByQueue: ordered.NewMap[string, queueThrottle]()}
}

// snapshot adds the state to meta.
func (x *queueThrottleTable) snapshot(meta *fsmpb.Meta) {
	meta.Exhausted = x.diskNearlyFull
	for queue, size := range x.thresholdBytesByQueue.Scan {
		meta.StartCeilings = append(meta.StartCeilings, &fsmpb.QueueCeiling{Queue: queue, Size: size})
	}
	for queue, h := range x.throttleByQueue.Scan {
		meta.StartHolds = append(meta.StartHolds, &fsmpb.StartHold{Queue: queue, Lacking: h.shortQueue, Reason: uint32(h.reason), Task: h.awaitedTaskID, Since: h.waitStartedAt})
	}
}

// loadMeta restores the fields that queueThrottleTable.snapshot has added to meta.
func (x *queueThrottleTable) loadMeta(meta *fsmpb.Meta) {
	x.diskNearlyFull = meta.Exhausted
	for _, c := range meta.StartCeilings {
		x.thresholdBytesByQueue.Set(c.Queue, c.Size)
	}
	for _, h := range meta.StartHolds {
		x.throttleByQueue.Set(h.Queue, queueThrottle{h.Lacking, HoldReason(h.Reason), h.Task, h.Since})
	}
}

func (x *queueThrottleTable) addToHash(h base.Hash) base.Hash {
	for queue, hold := range x.throttleByQueue.Scan {
		h = h.Text(queue).Word(hold.awaitedTaskID)
	}
	return h
}

// reasonToDelayNewTask returns the reason why a queue may not start a new task now, or NotHeld.
func (x *queueThrottleTable) reasonToDelayNewTask(q *queueState) HoldReason {
	if x.throttleByQueue.Len() == 0 {
		return NotHeld
	}
	if h, _ := x.throttleByQueue.Get(q.rec.name); h.awaitedTaskID != 0 {
		return h.reason
	}
	return NotHeld
}

// isQueueStoppedForFullDisk reports whether a queue starts no task at all, because it would fill the disk.
func (x *queueThrottleTable) isQueueStoppedForFullDisk(q *queueState) bool {
	if !x.diskNearlyFull {
		return false
	}
	h, _ := x.throttleByQueue.Get(q.rec.name)
	return h.reason == HeldByDisk && h.shortQueue == q.rec.name
}

// countQueuesThrottledForBlobs returns how many queues are held because of the limit on blobs.
func (x *queueThrottleTable) countQueuesThrottledForBlobs() (n int) {
	for _, h := range x.throttleByQueue.Scan {
		if h.reason == HeldByBlobs {
			n++
		}
	}
	return n
}
