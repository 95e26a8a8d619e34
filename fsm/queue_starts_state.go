package fsm

import (
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
)

// queueThrottleTable tracks the queues that start fewer tasks because they are short of capacity
// (queue_starts.go). It is empty while there is enough capacity.
type queueThrottleTable struct {
	// diskNearlyFull is set if the last tick reported that the leader's disk was nearly full.
	diskNearlyFull bool
	// thresholdBytesByQueue holds the size above which each queue is throttled. It is used only
	// while the leader is low on disk or memory.
	thresholdBytesByQueue ordered.Map[string, int64]
	// throttleByQueue holds the state of each throttled queue, keyed by the queue's name.
	throttleByQueue ordered.Map[string, queueThrottle]
}

// queueThrottle is the state of a queue that may start only one new task at a time, because space
// is short.
type queueThrottle struct {
	// shortQueue is the queue that lacks space. It is either the throttled queue itself, or a queue
	// in which its workflows start child tasks.
	shortQueue string
	reason     HoldReason
	// awaitedTaskID identifies the task that the queue waits for, which is usually the last new
	// task that it has started. The next new task starts when this one finishes, or after
	// maxThrottledStartInterval. The ID is 0 if the next task may start.
	awaitedTaskID uint64
	// waitStartedAt is the time at which the queue began to wait for that task.
	waitStartedAt int64
}

func newQueueThrottleTable() queueThrottleTable {
	return queueThrottleTable{thresholdBytesByQueue: ordered.NewMap[string, int64](), throttleByQueue: ordered.NewMap[string, queueThrottle]()}
}

// snapshot adds the throttling state of all queues to a snapshot's metadata.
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

// isQueueStoppedForFullDisk reports whether a queue may start no task at all. That is the case if
// the leader's disk is nearly full, and the queue has grown by more than the leader allows.
func (x *queueThrottleTable) isQueueStoppedForFullDisk(q *queueState) bool {
	if !x.diskNearlyFull {
		return false
	}
	h, _ := x.throttleByQueue.Get(q.rec.name)
	return h.reason == HeldByDisk && h.shortQueue == q.rec.name
}

// countQueuesThrottledForBlobs returns how many queues are throttled because blob storage is short.
func (x *queueThrottleTable) countQueuesThrottledForBlobs() (n int) {
	for _, h := range x.throttleByQueue.Scan {
		if h.reason == HeldByBlobs {
			n++
		}
	}
	return n
}
