package model

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// From feature level 5 on, child tasks are deferred until there is capacity for them
// (docs/guides/rate-limits.md).

// deferral records that a task waits until a queue has capacity. The task is either a suspended
// workflow that could not start its next child task, or a finished child task that could not be
// retried.
type deferral struct {
	queue string
	bytes int
	fence uint64
	// notBefore is the time before which the task is not resumed, even if there is capacity. 0
	// means that it may be resumed now.
	notBefore int64
	tries     uint32
	// callsChecksum identifies the set of child tasks that could not be started.
	callsChecksum uint64
	// firstRequest holds the fencing token and the time at which the workflow first asked to start
	// the deferred child tasks.
	firstRequest wait
}

// nestingDepth returns how many levels t is below a submitted task. It is 0 unless t is a child.
func (t *Task) nestingDepth() int {
	if t.isChild {
		return max(t.depth, 1)
	}
	return 0
}

// hasCapacityAtDepth reports whether a queue has room for new child tasks with the given total
// load. depth is their nesting depth. Only the queue's tasks at that depth or deeper count towards
// its limits.
func (m *Machine) hasCapacityAtDepth(queue string, depth int, total queueLoad) bool {
	q := m.queues[queue]
	tooLarge := (q != nil && q.settings.MaxBytes != nil && total.bytes > int(q.settings.GetMaxBytes())) || (m.inShortage && total.bytes > 4<<20)
	if m.level >= 6 && total.tasks == 1 && tooLarge { // a single oversized child needs only a queue that is within its limits
		total.bytes = 0
	}
	for _, t := range m.live {
		if t.Queue == queue && !t.Terminal() && t.nestingDepth() >= depth {
			total = queueLoad{total.tasks + 1, total.bytes + m.weight(t)}
		}
	}
	within := func(tasks, bytes *uint64) bool {
		return (tasks == nil || total.tasks <= int(*tasks)) && (bytes == nil || total.bytes <= int(*bytes) || total.tasks == 1)
	}
	return (q == nil || within(q.settings.MaxTasks, q.settings.MaxBytes)) && (!m.inShortage || within(new(uint64(100)), new(uint64(4<<20))))
}

// capacityRequest returns the queue in which a task waits for room for a child task, and that
// child's nesting depth. The depth is 0 if the task does not wait for room, or is still backing
// off.
func (t *Task) capacityRequest() (queue string, depth int) {
	switch {
	case t.deferral == nil || t.deferral.notBefore != 0:
	case t.suspended:
		return t.deferral.queue, t.nestingDepth() + 1
	case t.Terminal():
		return t.deferral.queue, t.nestingDepth()
	}
	return "", 0
}

func (t *Task) isDeferredBy(fence uint64) bool { return t.deferral != nil && t.deferral.fence == fence }

// mayStartChild reports whether a task may start one more child, in addition to the load in added,
// which it updates.
func (m *Machine) mayStartChild(t *Task, s *fsmpb.TaskSpec, added queueLoads) bool {
	queue, open := s.GetQueue(), len(t.calls())
	added[queue] = queueLoad{added[queue].tasks + 1, added[queue].bytes + specLoad(s).bytes}
	if open == 0 && m.involvesOrderedQueue(t, queue) {
		return true
	}
	overtakes := t.deferral == nil && slices.ContainsFunc(m.all, func(o *Task) bool {
		in, depth := o.capacityRequest()
		return in == queue && depth == t.nestingDepth()+1
	})
	return m.hasCapacityAtDepth(queue, t.nestingDepth()+1, added[queue]) && !overtakes && (!m.inShortage || open < 100)
}

// involvesOrderedQueue reports whether queue is ordered, or whether t or a waiting ancestor has a
// key in an ordered queue.
func (m *Machine) involvesOrderedQueue(t *Task, queue string) bool {
	ordered := func(name string) bool {
		return m.queues[name] != nil && m.queues[name].settings.GetOrdered() != unordered
	}
	return ordered(queue) || (t.Key != "" && ordered(t.Queue)) ||
		(t.isChild && m.findCallWait(t.Follows, t.ID) != nil && m.involvesOrderedQueue(m.tasks[t.Follows], queue))
}

// deferCalls records that an attempt could not start some of its child tasks for lack of capacity.
// reason describes the first of them. It does nothing if reason is nil.
func (m *Machine) deferCalls(t *Task, fence uint64, reason *fsmpb.Deferral) {
	if reason == nil || t.isDeferredBy(fence) {
		return
	}
	m.touch(t)
	d := &deferral{queue: reason.GetQueue(), bytes: int(reason.GetBytes()), fence: fence, tries: 1}
	if len(t.calls()) > 0 {
		d.notBefore = m.now + 5*second
	} else if t.deferral != nil {
		d.tries += t.deferral.tries
	}
	if reason.GetWait() > 0 {
		d.notBefore = m.now + reason.GetWait() + backoff(t.ID, d.tries, second/10, 30*second)
	}
	t.deferral = d
}

// missingCallsChecksum returns the checksum of the calls that a task has requested but not started.
func (t *Task) missingCallsChecksum(requested []*fsmpb.Park, omitted *fsmpb.Deferral) uint64 {
	sum, counted := omitted.GetCalls(), make(map[stepKey]bool)
	for _, p := range requested {
		if l := (stepKey{p.GetKind(), p.GetIndex(), p.GetName()}); l.kind == stepKindCall && t.findStep(l) == nil && t.findWait(l) == nil && !counted[l] {
			digest := sha256.Sum256([]byte(p.GetName()))
			sum, counted[l] = sum+binary.BigEndian.Uint64(digest[:8]), true
		}
	}
	return sum
}

// admissibleDeferred returns the tasks that wait for capacity and that a tick can resume now. For
// each queue and nesting depth of child tasks, they are the oldest waiting tasks that fit together.
func (m *Machine) admissibleDeferred() (admitted []*Task) {
	if m.nextAdmission > m.now {
		return nil
	}
	type where struct {
		queue string
		level int
	}
	offered := make(map[where]queueLoad)
	for _, t := range m.all {
		if queue, level := t.capacityRequest(); level > 0 {
			at := where{queue, level}
			offered[at] = queueLoad{offered[at].tasks + 1, offered[at].bytes + t.deferral.bytes}
			if m.hasCapacityAtDepth(queue, level, offered[at]) {
				admitted = append(admitted, t)
			}
		}
	}
	return admitted
}

func (m *Machine) admitDeferred() {
	for _, t := range m.all {
		// A task that is reserved for its last worker resumes there, or when the reservation ends.
		if _, depth := t.capacityRequest(); depth > 0 && !t.handler.reserved && m.isExemptFromDeferral(t) {
			m.resumeDeferred(t)
		}
	}
	for _, t := range m.admissibleDeferred() {
		m.nextAdmission = m.now + second/50
		m.resumeDeferred(t)
	}
}

func (m *Machine) resumeDeferred(t *Task) {
	m.touch(t)
	if t.suspended {
		t.wake()
	} else {
		t.deferral = nil
		m.scheduleReconcile(t.ID, t.Follows)
	}
}

// isExemptFromDeferral reports whether a task that waits for capacity in a queue may stop waiting
// because an ordered queue is now involved (see involvesOrderedQueue). That applies only to a task
// that has finished, or that waits for no child task.
func (m *Machine) isExemptFromDeferral(t *Task) bool {
	return t.deferral != nil && t.deferral.queue != "" && (t.Terminal() || len(t.calls()) == 0) && m.involvesOrderedQueue(t, t.deferral.queue)
}

// chargeTask checks that a new task and its callbacks fit into their queues, and adds the task's
// load to added. It returns the outcome that rejects the task, or "".
func (m *Machine) chargeTask(added queueLoads, s *fsmpb.TaskSpec) string {
	return cmp.Or(m.chargeLoad(added, s.GetQueue(), specLoad(s)), m.checkCallbackCapacity(s.GetOnSuccess(), s.GetFollowUp()))
}

func (m *Machine) checkCallbackCapacity(lists ...[]*fsmpb.TaskSpec) string {
	for _, s := range slices.Concat(lists...) {
		if m.level >= 5 && m.chargeLoad(make(queueLoads), s.GetQueue(), specLoad(s)) != "" {
			return "CALLBACK_QUEUE_FULL"
		}
	}
	return ""
}
