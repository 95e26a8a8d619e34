package fsm

import (
	"cmp"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// Tasks with a deferral wait in lines for capacity in a queue, lowest id first. They are suspended
// callers that need capacity for their next child, and finished children that a retried caller
// resumes. The lines are an index, which is derived from the records.

const (
	// While the leader is low on disk or memory, these limits on child tasks apply to every queue.
	// They are not 0, because a backlog of workflows could never drain without any children.
	shortageMaxTasks, shortageMaxBytes = 100, 4 << 20
	// admitInterval gives the callers that were woken time to use their capacity, before it is
	// offered again.
	admitInterval = 20 * Millisecond
)

// capacityLine identifies a line of tasks that wait for capacity. Callers that have waited for a
// rate limit have an empty queue name, and so find capacity.
type capacityLine struct {
	queue      string
	childDepth uint32 // the depth of the child tasks
}

// capacityRequest is a task's entry in a line.
type capacityRequest struct {
	capacityLine
	task  uint64
	bytes int64
}

func (a capacityRequest) before(b capacityRequest) bool {
	return cmp.Or(cmp.Compare(a.queue, b.queue), cmp.Compare(a.childDepth, b.childDepth), cmp.Compare(a.task, b.task)) < 0
}

// Shortage returns the resource that the leader was low on at the last tick, or NotHeld.
func (m *Machine) Shortage() HoldReason { return m.admission.shortage }

// DiskExhausted reports whether the leader's disk was nearly full at the last tick.
func (m *Machine) DiskExhausted() bool { return m.admission.startLimits.exhausted }

// childHoldReason returns the reason why a queue cannot admit the added child tasks, or NotHeld if
// it can.
func (m *Machine) childHoldReason(line capacityLine, added queueLength, shortage HoldReason) HoldReason {
	q, total := m.queueStates[line.queue], added
	if q != nil {
		total = total.plus(q.lengthAtDepth(line.childDepth))
	}
	if total.tasks == 1 { // a child that exceeds a limit by itself would wait forever
		total.bytes = 0
	}
	if added.tasks == 1 && m.atLevel(feature.Shares) && childNeverFits(q, added.bytes, shortage) {
		total.bytes = max(total.bytes-added.bytes, 0) // waiting for an empty queue would block all children behind this one
	}
	switch {
	case q != nil && !q.allowsLength(total) && !base.Mutated("S35"):
		return HeldByLength
	case total.tasks > shortageMaxTasks || total.bytes > shortageMaxBytes:
		return shortage
	}
	return NotHeld
}

// childNeverFits reports whether a child task by itself exceeds a byte limit of its queue. q may be
// nil.
func childNeverFits(q *queueState, bytes int64, shortage HoldReason) bool {
	return (q != nil && !q.allowsLength(queueLength{bytes: bytes})) || (shortage != NotHeld && bytes > shortageMaxBytes)
}

// mayDeadlockOnCapacity reports whether the tasks that fill a queue could all be waiting for
// caller, through the order of a key. The caller must then not wait for them to free capacity,
// because that would be a deadlock.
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

// capacityRequestOf returns t's entry in its line, or the zero value if t is in no line.
func capacityRequestOf(t *Task) capacityRequest {
	d := t.WaitsForRoom()
	if d == nil || t.Extras.Deferral.Until != 0 {
		return capacityRequest{}
	}
	return capacityRequest{capacityLine{d.Queue, t.Depth() + uint32(base.Bit(t.Unfinished()))}, t.ID, d.Bytes}
}

// onDeferredChildDeleted notifies the caller of a child task that was deleted while it waited for
// capacity.
func (m *Machine) onDeferredChildDeleted(t *Task) {
	if t.Deferral() != nil {
		m.admission.indexTask(t, &record.Absent)
		m.childTasks.planVisit(t.ID, t.Extras.Follows)
	}
}

// admissionDue returns the time at which admitCapacityWaiters has work, or 0 if it has none until a queue
// gains capacity.
func (m *Machine) admissionDue() int64 {
	for r := range m.admission.lineHeads {
		if m.childHoldReason(r.capacityLine, queueLength{1, r.bytes}, m.admission.shortage) == NotHeld {
			return max(m.admission.admitAt, 1)
		}
	}
	return 0
}

// admitCapacityWaiters lets as many tasks of each line continue as there is capacity for, within the
// entry's budget.
func (m *Machine) admitCapacityWaiters() {
	if m.admission.admitAt > m.now {
		return
	}
	for head := range m.admission.lineHeads {
		var offered queueLength
		for r := head; r.capacityLine == head.capacityLine && r.task != 0 && m.budget > 0; r = m.admission.firstFrom(head.capacityLine) {
			offered = offered.plus(queueLength{1, r.bytes})
			if m.childHoldReason(r.capacityLine, offered, m.admission.shortage) != NotHeld {
				break
			}
			m.admission.admitAt = base.AddTime(m.now, admitInterval)
			t, _ := m.tasks.Get(r.task)
			m.endCapacityWait(t)
		}
	}
}

// endCapacityWait takes a task out of its line. A suspended caller is woken, and a finished child
// gets a visit that resumes it.
func (m *Machine) endCapacityWait(old *Task) {
	q, t := m.queueStates[old.Queue], *old
	if old.Unfinished() {
		m.wakeTask(q, old, &t)
		return
	}
	t.ClearDeferral()
	m.put(q, old, &t)
	m.childTasks.planVisit(t.ID, t.Extras.Follows)
}
