package fsm

import (
	"cmp"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// When a queue has no capacity for more child tasks, two kinds of task wait for it:
//   - suspended workflows that must create their next child;
//   - finished children that a retried workflow must run again.
//
// Such a task notes the wait in its record (see Task.Deferral). There is one waiting list for each
// queue and nesting depth, ordered by task id. The lists are an index, which is derived from the
// records.

const (
	// While the leader is low on disk or memory, these limits on child tasks apply to every queue.
	// They are not 0, because a backlog of workflows could never drain without any children.
	shortageMaxTasks, shortageMaxBytes = 100, 4 << 20
	// admitInterval is the minimum time between two rounds of waking the workflows that wait for
	// capacity in a queue. It lets the woken workflows create their child tasks before the same
	// capacity is offered to others.
	admitInterval = 20 * Millisecond
)

// capacityWaitListKey identifies a list of tasks that wait until a queue has capacity for more
// child tasks. There is one list for each queue and nesting depth.
//
// A workflow that has only waited for a rate limit is listed under the empty queue name. No queue
// has that name, so no length limit applies to the workflow.
type capacityWaitListKey struct {
	queue      string
	childDepth uint32 // how deeply the child tasks are nested in workflows
}

// capacityRequest is the entry of one task in a waiting list for queue capacity.
type capacityRequest struct {
	capacityWaitListKey
	taskID uint64
	bytes  int64
}

func (a capacityRequest) before(b capacityRequest) bool {
	return cmp.Or(cmp.Compare(a.queue, b.queue), cmp.Compare(a.childDepth, b.childDepth), cmp.Compare(a.taskID, b.taskID)) < 0
}

// Shortage returns the resource that the leader was low on at the last tick, or NotHeld.
func (m *Machine) Shortage() HoldReason { return m.admission.scarceResource }

// DiskExhausted reports whether the leader's disk was nearly full at the last tick.
func (m *Machine) DiskExhausted() bool { return m.admission.queueThrottles.diskNearlyFull }

// childHoldReason returns the reason why a queue cannot admit the added child tasks, or NotHeld if
// it can.
func (m *Machine) childHoldReason(waitList capacityWaitListKey, added queueLength, shortage HoldReason) HoldReason {
	q, total := m.queueStates[waitList.queue], added
	if q != nil {
		total = total.plus(q.lengthAtNestingDepth(waitList.childDepth))
	}
	// Ignore the byte limits for the only child task. If it exceeded a limit by itself, it would
	// otherwise wait forever.
	if total.tasks == 1 {
		total.bytes = 0
	}
	if added.tasks == 1 && m.atLevel(feature.Shares) && childAloneExceedsByteLimit(q, added.bytes, shortage) {
		// Ignore the size of a child that exceeds a byte limit by itself. It would otherwise have
		// to wait for an empty queue, and block all children behind it.
		total.bytes = max(total.bytes-added.bytes, 0)
	}
	switch {
	case q != nil && !q.allowsLength(total) && !base.Mutated("S35"):
		return HeldByLength
	case total.tasks > shortageMaxTasks || total.bytes > shortageMaxBytes:
		return shortage
	}
	return NotHeld
}

// childAloneExceedsByteLimit reports whether a child task by itself exceeds a byte limit of its queue. q may be
// nil.
func childAloneExceedsByteLimit(q *queueState, bytes int64, shortage HoldReason) bool {
	return (q != nil && !q.allowsLength(queueLength{bytes: bytes})) || (shortage != NotHeld && bytes > shortageMaxBytes)
}

// mayDeadlockOnCapacity reports whether the workflow caller risks a deadlock by waiting for
// capacity in a queue. In an ordered queue, tasks wait for the earlier tasks with the same
// concurrency key, so the tasks that fill the queue could all be waiting for caller. If the result
// is true, caller must not wait for them.
func (m *Machine) mayDeadlockOnCapacity(caller *Task, queue string) bool {
	for n := 0; caller != nil && n < maxAncestors; n++ {
		if caller.ConcurrencyKey() != "" && m.isOrdered(caller.Queue) {
			return true
		}
		if !caller.IsChild() {
			break
		}
		caller, _ = m.findWaitingCaller(caller.Extras.Follows, caller.ID)
	}
	return m.isOrdered(queue)
}

func (m *Machine) isOrdered(queue string) bool {
	q := m.queueStates[queue]
	return q != nil && q.ordering != Unordered
}

// capacityRequestOf returns t's entry in the waiting lists for queue capacity, or the zero value if
// t does not wait for capacity.
func capacityRequestOf(t *Task) capacityRequest {
	d := t.WaitsForRoom()
	if d == nil || t.Extras.Deferral.Until != 0 {
		return capacityRequest{}
	}
	return capacityRequest{capacityWaitListKey{d.Queue, t.Depth() + uint32(base.Bit(t.Unfinished()))}, t.ID, d.Bytes}
}

// onChildDeletedDuringCapacityWait is called when the record of a task is removed. If the task is a
// child that was waiting for queue capacity, it ends that wait. It also queues the child for
// reconciliation, which notifies the workflow that started the child.
func (m *Machine) onChildDeletedDuringCapacityWait(t *Task) {
	if t.Deferral() != nil {
		m.admission.indexTask(t, &record.Absent)
		m.childTasks.enqueueChildReconciliation(t.ID, t.Extras.Follows)
	}
}

// admissionDue returns the time at which a tick can next admit a task that waits for queue
// capacity. It returns 0 if no task can be admitted until a queue gains capacity.
func (m *Machine) admissionDue() int64 {
	for r := range m.admission.firstRequestPerWaitList {
		if m.childHoldReason(r.capacityWaitListKey, queueLength{1, r.bytes}, m.admission.scarceResource) == NotHeld {
			return max(m.admission.nextCapacityOfferAt, 1)
		}
	}
	return 0
}

// admitCapacityWaiters lets the tasks that wait for queue capacity continue, as far as the capacity
// and the entry's budget allow. It serves each waiting list in id order.
func (m *Machine) admitCapacityWaiters() {
	if m.admission.nextCapacityOfferAt > m.now {
		return
	}
	for head := range m.admission.firstRequestPerWaitList {
		var offered queueLength
		for r := head; r.capacityWaitListKey == head.capacityWaitListKey && r.taskID != 0 && m.workBudget > 0; r = m.admission.firstRequestInOrAfterList(head.capacityWaitListKey) {
			offered = offered.plus(queueLength{1, r.bytes})
			if m.childHoldReason(r.capacityWaitListKey, offered, m.admission.scarceResource) != NotHeld {
				break
			}
			m.admission.nextCapacityOfferAt = base.AddTime(m.now, admitInterval)
			t, _ := m.tasks.Get(r.taskID)
			m.endCapacityWait(t)
		}
	}
}

// endCapacityWait ends a task's wait for queue capacity. If the task is a suspended workflow, it is
// woken. If it is a finished child task, it is queued for reconciliation with its retried workflow,
// which resumes the child.
func (m *Machine) endCapacityWait(old *Task) {
	q, t := m.queueStates[old.Queue], *old
	if old.Unfinished() {
		m.wakeTask(q, old, &t)
		return
	}
	t.ClearDeferral()
	m.put(q, old, &t)
	m.childTasks.enqueueChildReconciliation(t.ID, t.Extras.Follows)
}
