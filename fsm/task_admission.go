package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// admissionCheck checks tasks that are to be added together: which of their unique keys are taken, by
// the table or by an earlier one of them, and how full their queues become.
type admissionCheck struct {
	m               *Machine
	rejectTakenKeys bool                       // a taken key refuses the task; otherwise the task that holds it is returned instead
	keys            map[string]*fsmpb.TaskSpec // what the tasks of these keys become by the earlier ones
	queues          map[*queueState]queueLength
}

// queueLength is what a limit of a queue's length counts: unfinished tasks and their bytes.
type queueLength struct{ tasks, bytes int64 }

func (a queueLength) plus(b queueLength) queueLength {
	return queueLength{a.tasks + b.tasks, a.bytes + b.bytes}
}

func (a queueLength) minus(b queueLength) queueLength {
	return queueLength{a.tasks - b.tasks, a.bytes - b.bytes}
}

// checkTask checks one more task: Accepted, UniqueKeyTaken with the task that holds the key (0: an
// earlier one of these), KeyTaken if the caller may not learn of that task, or QueueFull. A task
// that is not created because its key is taken needs no room, unless it replaces a smaller one.
func (e *admissionCheck) checkTask(spec *fsmpb.TaskSpec) (o Outcome, holder uint64) {
	if e == nil {
		return Accepted, 0
	}
	if key := spec.GetUniqueKey(); key != "" {
		holder := e.m.TaskOfUniqueKey(key)
		taken := holder != 0
		if taken && !e.m.callerMaySee(holder, 0) {
			return KeyTaken, 0
		}
		earlier := e.keys[key]
		if (taken || earlier != nil) && e.rejectTakenKeys {
			return UniqueKeyTaken, holder
		}
		if taken || earlier != nil {
			return e.checkTakenKey(spec, earlier, holder)
		}
		e.recordKey(spec)
	}
	if o = e.reserveLength(spec, queueLength{1, e.m.specBytes(spec)}); o != Accepted {
		return o, 0
	}
	return e.m.checkCallbackQueues(spec.GetOnSuccess()), 0
}

// checkCallbackQueues checks the queues of callbacks when these are declared. Later a callback is part of a
// completion, which nothing may reject, so this is where a full queue slows down those who feed it.
func (m *Machine) checkCallbackQueues(lists ...[]*fsmpb.TaskSpec) Outcome {
	for _, specs := range lists {
		for _, spec := range specs {
			q := m.queueStates[queueName(spec.GetQueue())]
			if q != nil && m.atLevel(feature.Admission) && !q.fitsLength(queueLength{1, m.specBytes(spec)}) {
				return CallbackQueueFull
			}
		}
	}
	return Accepted
}

// checkTakenKey checks a task whose unique key is taken by an earlier one of these or, if that is nil,
// by a task of the table.
func (e *admissionCheck) checkTakenKey(spec, earlier *fsmpb.TaskSpec, holder uint64) (Outcome, uint64) {
	queue, frees := earlier.GetQueue(), queueLength{1, e.m.specBytes(earlier)}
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
	}
	switch {
	case !mayReplace(spec) || earlier.GetBroadcast() != nil:
		return Accepted, 0
	case queueName(queue) != queueName(spec.GetQueue()):
		return UniqueKeyTaken, holder
	}
	e.recordKey(spec)
	return e.reserveLength(spec, queueLength{1, e.m.specBytes(spec)}.minus(frees)), 0
}

// specBytes is what a task counts towards its queue's max_bytes.
func (m *Machine) specBytes(spec *fsmpb.TaskSpec) int64 {
	return int64(len(spec.GetPayload())) + m.followUpBytes(spec) + record.InputBlobBytes(record.BlobsFromSpec(spec))
}

// recordKey keeps what the task of a unique key becomes.
func (e *admissionCheck) recordKey(spec *fsmpb.TaskSpec) {
	if e.keys == nil {
		e.keys = make(map[string]*fsmpb.TaskSpec)
	}
	e.keys[spec.GetUniqueKey()] = spec
}

// reserveLength reports whether the queue of a spec has room for what it adds.
func (e *admissionCheck) reserveLength(spec *fsmpb.TaskSpec, adds queueLength) Outcome {
	q := e.m.cachedQueue(queueName(spec.GetQueue()))
	if q == nil || !q.hasLengthLimit() {
		return Accepted
	}
	if e.queues == nil {
		e.queues = make(map[*queueState]queueLength)
	}
	e.queues[q] = e.queues[q].plus(adds)
	total := e.queues[q]
	if adds.tasks == 0 && e.m.atLevel(feature.LastVersionWins) { // max_tasks is no reason to keep an older payload
		total.tasks = -(q.unfinishedCount() - q.targets.tasks)
	}
	if adds.tasks == 0 && adds.bytes <= 0 || q.fitsLength(total) {
		return Accepted
	}
	return QueueFull
}

// hasLengthLimit reports whether the queue has a limit of length.
func (q *queueState) hasLengthLimit() bool {
	return q.rec.settings.MaxTasks != nil || q.rec.settings.MaxBytes != nil
}

// fitsLength reports whether the queue has room for more, by its limits of length.
func (q *queueState) fitsLength(more queueLength) bool {
	return q.allowsLength(q.lengthAtDepth(0).plus(more))
}

// lengthAtDepth returns the length of the queue as a task of some depth sees it: only tasks that are at least as
// deep count. Callers wait for their children, so a queue that is full of callers must still admit children.
func (q *queueState) lengthAtDepth(depth uint32) (n queueLength) {
	if depth == 0 {
		return queueLength{q.unfinishedCount(), q.liveBytes}.minus(q.targets)
	}
	for _, length := range q.childLengths[min(int(depth)-1, len(q.childLengths)):] {
		n = n.plus(length)
	}
	return n
}

// countChildTask adds a task to queueState.childLengths, or removes it.
func (q *queueState) countChildTask(t *Task, sign int64) {
	if !t.IsChild() || !t.Unfinished() {
		return
	}
	i := int(t.Depth()) - 1
	q.childLengths = append(q.childLengths, make([]queueLength, max(i+1-len(q.childLengths), 0))...)
	q.childLengths[i] = q.childLengths[i].plus(queueLength{sign, sign * q.m.liveBytes(t)})
	for n := len(q.childLengths); n > 0 && q.childLengths[n-1].tasks == 0; n-- {
		q.childLengths = q.childLengths[:n-1]
	}
}

// allowsLength reports whether a length is within the queue's limits.
func (q *queueState) allowsLength(length queueLength) bool {
	s := q.rec.settings
	return (s.MaxTasks == nil || uint64(length.tasks) <= *s.MaxTasks) && (s.MaxBytes == nil || uint64(length.bytes) <= *s.MaxBytes)
}

// unfinishedCount counts the queue's tasks that have not ended.
func (q *queueState) unfinishedCount() int64 {
	return q.deferred + q.counts[Scheduled] + q.counts[Ready] + q.counts[Running] + q.counts[Stopping]
}
