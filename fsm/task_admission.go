package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// admissionCheck checks a group of tasks that are to be added together. It tracks which of their
// unique keys are taken, by a stored task or by an earlier task of the group, and how much they add
// to each queue.
type admissionCheck struct {
	m *Machine
	// If rejectTakenKeys is set, a task whose key is taken is rejected. Otherwise the task that
	// holds the key is returned in its place.
	rejectTakenKeys bool
	// specByUniqueKey maps each unique key that the group has used so far to the spec that last created or
	// replaced the task with that key.
	specByUniqueKey    map[KeyQuery]*fsmpb.TaskSpec
	addedLengthByQueue map[*queueState]queueLength
}

// queueLength is the quantity that a queue's length limits apply to: its unfinished tasks and their
// bytes.
type queueLength struct{ tasks, bytes int64 }

func (a queueLength) plus(b queueLength) queueLength {
	return queueLength{a.tasks + b.tasks, a.bytes + b.bytes}
}

func (a queueLength) minus(b queueLength) queueLength {
	return queueLength{a.tasks - b.tasks, a.bytes - b.bytes}
}

// checkTask checks the next task of the group. A nil admissionCheck accepts everything. The outcome
// is one of:
//   - Accepted.
//   - UniqueKeyTaken, with the id of the task that holds the key, or 0 if that is an earlier task
//     of the group.
//   - KeyHolderDead, with the id of the Dead task that holds the key.
//   - KeyTaken, if the command's caller may not learn about the task that holds the key.
//   - QueueFull or CallbackQueueFull.
//
// A task that is not created because its key is taken needs no capacity, unless it replaces a
// smaller task.
func (e *admissionCheck) checkTask(spec *fsmpb.TaskSpec) (o Outcome, holder uint64) {
	if e == nil {
		return Accepted, 0
	}
	if spec.GetUniqueKey() != "" {
		key := e.m.uniqueKeyOfSpec(spec)
		holder := e.m.TaskOfUniqueKey(key)
		taken := holder != 0 && (e.rejectTakenKeys || !e.m.isOwnKey(spec, holder))
		if taken && !e.m.callerMaySee(holder, 0) {
			return KeyTaken, 0
		}
		earlier := e.specByUniqueKey[key]
		if (taken || earlier != nil) && e.rejectTakenKeys {
			return UniqueKeyTaken, holder
		}
		if taken && e.m.searchIndex.HasFinished(holder) {
			return KeyHolderDead, holder
		}
		if taken || earlier != nil {
			return e.checkTakenKey(spec, earlier, holder)
		}
		e.rememberUniqueKey(spec)
	}
	o = e.reserveQueueCapacity(spec, queueLength{1, e.m.specBytes(spec)})
	if o != Accepted {
		return o, 0
	}
	return e.m.checkCallbackQueues(spec.GetOnSuccess(), spec.GetFollowUp()), 0
}

// checkCallbackQueues checks that the queues of callbacks have capacity, at the time when the
// callbacks are declared. A callback is later submitted as part of a completion, which cannot be
// rejected, so this is where a full queue applies backpressure to its producers.
func (m *Machine) checkCallbackQueues(lists ...[]*fsmpb.TaskSpec) Outcome {
	for _, specs := range lists {
		for _, spec := range specs {
			q := m.queueStates[queueName(spec.GetQueue())]
			if q != nil && m.atLevel(feature.Admission) && !q.hasCapacityFor(queueLength{1, m.specBytes(spec)}) {
				return CallbackQueueFull
			}
		}
	}
	return Accepted
}

// checkTakenKey checks a task whose unique key is taken. If an earlier task of the same group has
// the key, earlier is that task's spec. Otherwise earlier is nil, and holder is the id of the
// stored task that holds the key.
func (e *admissionCheck) checkTakenKey(spec, earlier *fsmpb.TaskSpec, holder uint64) (Outcome, uint64) {
	queue := earlier.GetQueue()
	frees := queueLength{1, e.m.specBytes(earlier)}
	if earlier == nil {
		t := e.m.holderToReplace(spec)
		if t == nil {
			return Accepted, 0
		}
		if !e.m.callerMayOperate(t) {
			return KeyTaken, 0
		}
		queue, frees = t.Queue, queueLength{1, int64(len(t.Payload)) + int64(t.Extras.FollowUpBytes) + record.InputBlobBytes(t.Blobs())}
		if mustFinish(t) {
			frees = queueLength{}
		}
		if hasLeftKeyQueue(t) {
			queue, frees = t.KeyScope().Queue, queueLength{}
		}
	}
	switch {
	case !mayReplace(spec) || earlier.GetBroadcast() != nil:
		return Accepted, 0
	case queueName(queue) != queueName(spec.GetQueue()):
		return UniqueKeyTaken, holder
	}
	e.rememberUniqueKey(spec)
	return e.reserveQueueCapacity(spec, queueLength{1, e.m.specBytes(spec)}.minus(frees)), 0
}

// specBytes returns the number of bytes that a task counts towards its queue's max_bytes.
func (m *Machine) specBytes(spec *fsmpb.TaskSpec) int64 {
	return int64(len(spec.GetPayload())) + m.followUpBytes(spec) + record.InputBlobBytes(record.BlobsFromSpec(spec))
}

// rememberUniqueKey notes that spec is now the latest task with its unique key, for the checks of
// the later tasks.
func (e *admissionCheck) rememberUniqueKey(spec *fsmpb.TaskSpec) {
	if e.specByUniqueKey == nil {
		e.specByUniqueKey = make(map[KeyQuery]*fsmpb.TaskSpec)
	}
	e.specByUniqueKey[e.m.uniqueKeyOfSpec(spec)] = spec
}

// reserveQueueCapacity adds increase to the number of tasks and bytes that this check has reserved
// in spec's queue. It returns QueueFull if the queue has no capacity for the new total, and
// otherwise Accepted.
func (e *admissionCheck) reserveQueueCapacity(spec *fsmpb.TaskSpec, increase queueLength) Outcome {
	q := e.m.cachedQueue(queueName(spec.GetQueue()))
	if q == nil || !q.hasLengthLimit() {
		return Accepted
	}
	if e.addedLengthByQueue == nil {
		e.addedLengthByQueue = make(map[*queueState]queueLength)
	}
	e.addedLengthByQueue[q] = e.addedLengthByQueue[q].plus(increase)
	total := e.addedLengthByQueue[q]
	// A submit that replaces a waiting task does not add a task, so max_tasks must not prevent it
	// from updating the payload. Only max_bytes applies. To skip the check of max_tasks, cancel out
	// the queue's current task count.
	if increase.tasks == 0 && e.m.atLevel(feature.LastVersionWins) {
		total.tasks = -(q.unfinishedCount() - q.broadcastTargetBacklog.tasks)
	}
	if (increase.tasks == 0 && increase.bytes <= 0) || q.hasCapacityFor(total) {
		return Accepted
	}
	return QueueFull
}

// hasLengthLimit reports whether the queue has max_tasks or max_bytes.
func (q *queueState) hasLengthLimit() bool {
	return q.rec.settings.MaxTasks != nil || q.rec.settings.MaxBytes != nil
}

// hasCapacityFor reports whether the queue would stay within its length limits after adding more.
func (q *queueState) hasCapacityFor(more queueLength) bool {
	return q.allowsLength(q.lengthAtNestingDepth(0).plus(more))
}

// lengthAtNestingDepth returns the queue length that is compared with the limits when a task of the
// given depth is added. A top-level task has depth 0, and a child task is one deeper than the
// workflow that starts it.
//
// Only tasks that are at least as deep count. Workflows wait for their child tasks, so a queue that
// is full of workflows must still accept their children.
func (q *queueState) lengthAtNestingDepth(depth uint32) (n queueLength) {
	if depth == 0 {
		return queueLength{q.unfinishedCount(), q.liveBytes}.minus(q.broadcastTargetBacklog)
	}
	for _, length := range q.childBacklogByDepth[min(int(depth)-1, len(q.childBacklogByDepth)):] {
		n = n.plus(length)
	}
	return n
}

// countChildTask updates the queue's count of child tasks and their bytes, which is kept for each
// nesting depth. It adds t if sign is 1, and subtracts t if sign is -1. It does nothing unless t is
// an unfinished child task.
func (q *queueState) countChildTask(t *Task, sign int64) {
	if !t.IsChild() || !t.Unfinished() {
		return
	}
	i := int(t.Depth()) - 1
	q.childBacklogByDepth = append(q.childBacklogByDepth, make([]queueLength, max(i+1-len(q.childBacklogByDepth), 0))...)
	q.childBacklogByDepth[i] = q.childBacklogByDepth[i].plus(queueLength{sign, sign * q.m.liveBytes(t)})
	for n := len(q.childBacklogByDepth); n > 0 && q.childBacklogByDepth[n-1].tasks == 0; n-- {
		q.childBacklogByDepth = q.childBacklogByDepth[:n-1]
	}
}

// allowsLength reports whether a length is within the queue's limits.
func (q *queueState) allowsLength(length queueLength) bool {
	s := q.rec.settings
	return (s.MaxTasks == nil || uint64(length.tasks) <= *s.MaxTasks) && (s.MaxBytes == nil || uint64(length.bytes) <= *s.MaxBytes)
}

// unfinishedCount returns the number of the queue's unfinished tasks, including deferred ones.
func (q *queueState) unfinishedCount() int64 {
	return q.uncreatedBatchTaskCount + q.taskCountByState[Scheduled] + q.taskCountByState[Ready] + q.taskCountByState[Running] + q.taskCountByState[Stopping]
}
