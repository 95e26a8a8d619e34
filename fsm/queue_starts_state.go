package fsm

import (
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
)

// startLimits tracks the queues that start fewer tasks because they are short of capacity
// (queue_starts.go). It is empty while there is enough capacity.
type startLimits struct {
	exhausted bool                           // the leader's disk was nearly full at the last tick
	ceilings  ordered.Map[string, int64]     // queue → the size up to which it may grow during this shortage
	holds     ordered.Map[string, startHold] // keyed by the held queue
}

// startHold is the state of a queue that is throttled for lack of space. Such a queue starts one
// new task at a time.
type startHold struct {
	// shortQueue is the queue that lacks space. It is either the throttled queue itself, or a queue
	// in which its workflows start child tasks.
	shortQueue string
	reason     HoldReason
	// task is the task that the queue waits for, which is usually the last new task that it has
	// started. The next new task starts when this one finishes, or after heldStartInterval. It is 0
	// if the next one may start.
	task  uint64
	since int64 // when the wait for task to finish began
}

func newStartLimits() startLimits {
	return startLimits{ceilings: ordered.NewMap[string, int64](), holds: ordered.NewMap[string, startHold]()}
}

// snapshot adds the state to meta.
func (x *startLimits) snapshot(meta *fsmpb.Meta) {
	meta.Exhausted = x.exhausted
	for queue, size := range x.ceilings.Scan {
		meta.StartCeilings = append(meta.StartCeilings, &fsmpb.QueueCeiling{Queue: queue, Size: size})
	}
	for queue, h := range x.holds.Scan {
		meta.StartHolds = append(meta.StartHolds, &fsmpb.StartHold{Queue: queue, Lacking: h.shortQueue, Reason: uint32(h.reason), Task: h.task, Since: h.since})
	}
}

// loadMeta restores the fields that startLimits.snapshot has added to meta.
func (x *startLimits) loadMeta(meta *fsmpb.Meta) {
	x.exhausted = meta.Exhausted
	for _, c := range meta.StartCeilings {
		x.ceilings.Set(c.Queue, c.Size)
	}
	for _, h := range meta.StartHolds {
		x.holds.Set(h.Queue, startHold{h.Lacking, HoldReason(h.Reason), h.Task, h.Since})
	}
}

func (x *startLimits) addToHash(h base.Hash) base.Hash {
	for queue, hold := range x.holds.Scan {
		h = h.Text(queue).Word(hold.task)
	}
	return h
}

// newTaskHoldReason returns the reason why a queue may not start a new task now, or NotHeld.
func (x *startLimits) newTaskHoldReason(q *queueState) HoldReason {
	if x.holds.Len() == 0 {
		return NotHeld
	}
	if h, _ := x.holds.Get(q.rec.name); h.task != 0 {
		return h.reason
	}
	return NotHeld
}

// blocksAllStarts reports whether a queue starts no task at all, because it would fill the disk.
func (x *startLimits) blocksAllStarts(q *queueState) bool {
	if !x.exhausted {
		return false
	}
	h, _ := x.holds.Get(q.rec.name)
	return h.reason == HeldByDisk && h.shortQueue == q.rec.name
}

// countHeldForBlobs returns how many queues are held because of the limit on blobs.
func (x *startLimits) countHeldForBlobs() (n int) {
	for _, h := range x.holds.Scan {
		if h.reason == HeldByBlobs {
			n++
		}
	}
	return n
}
