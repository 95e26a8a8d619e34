package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// admission checks tasks that are to be added together: which of their unique keys are taken, by
// the table or by an earlier one of them, and how full their queues become.
type admission struct {
	m               *Machine
	refuseTakenKeys bool                       // a taken key refuses the task; otherwise the task that holds it is returned instead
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

// admits checks one more task: Accepted, UniqueKeyTaken with the task that holds the key (0: an
// earlier one of these), KeyTaken if the caller may not learn of that task, or QueueFull. A task
// that is not created because its key is taken needs no room, unless it replaces a smaller one.
func (e *admission) admits(spec *fsmpb.TaskSpec) (o Outcome, holder uint64) {
	if e == nil {
		return Accepted, 0
	}
	if key := spec.GetUniqueKey(); key != "" {
		holder := e.m.TaskOfUniqueKey(key)
		taken := holder != 0
		if taken && !e.m.callerSees(holder, 0) {
			return KeyTaken, 0
		}
		earlier := e.keys[key]
		if (taken || earlier != nil) && e.refuseTakenKeys {
			return UniqueKeyTaken, holder
		}
		if taken || earlier != nil {
			return e.admitsAgain(spec, earlier, holder)
		}
		e.note(spec)
	}
	if o = e.outcome(spec, queueLength{1, e.m.sizeOf(spec)}); o != Accepted {
		return o, 0
	}
	return e.m.callbackOutcome(spec.GetOnSuccess()), 0
}

// callbackOutcome checks the queues of callbacks when these are declared. Later a callback is part of a
// completion, which nothing may reject, so this is where a full queue slows down those who feed it.
func (m *Machine) callbackOutcome(lists ...[]*fsmpb.TaskSpec) Outcome {
	for _, specs := range lists {
		for _, spec := range specs {
			q := m.queueStates[queueName(spec.GetQueue())]
			if q != nil && m.atLevel(feature.Admission) && !q.fitsLength(queueLength{1, m.sizeOf(spec)}) {
				return CallbackQueueFull
			}
		}
	}
	return Accepted
}

// admitsAgain checks a task whose unique key is taken by an earlier one of these or, if that is nil,
// by a task of the table.
func (e *admission) admitsAgain(spec, earlier *fsmpb.TaskSpec, holder uint64) (Outcome, uint64) {
	queue, frees := earlier.GetQueue(), queueLength{1, e.m.sizeOf(earlier)}
	if earlier == nil {
		t := e.m.replacedBy(spec)
		if t == nil {
			return Accepted, 0
		}
		if !e.m.callerOperates(t) {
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
	e.note(spec)
	return e.outcome(spec, queueLength{1, e.m.sizeOf(spec)}.minus(frees)), 0
}

// sizeOf is what a task counts towards its queue's max_bytes.
func (m *Machine) sizeOf(spec *fsmpb.TaskSpec) int64 {
	return int64(len(spec.GetPayload())) + m.followUpBytes(spec) + record.InputBlobBytes(record.BlobsFromSpec(spec))
}

// note keeps what the task of a unique key becomes.
func (e *admission) note(spec *fsmpb.TaskSpec) {
	if e.keys == nil {
		e.keys = make(map[string]*fsmpb.TaskSpec)
	}
	e.keys[spec.GetUniqueKey()] = spec
}

// outcome reports whether the queue of a spec has room for what it adds.
func (e *admission) outcome(spec *fsmpb.TaskSpec, adds queueLength) Outcome {
	q := e.m.queueNamed(queueName(spec.GetQueue()))
	if q == nil || !q.hasLengthLimit() {
		return Accepted
	}
	if e.queues == nil {
		e.queues = make(map[*queueState]queueLength)
	}
	e.queues[q] = e.queues[q].plus(adds)
	all := e.queues[q]
	if adds.tasks == 0 && e.m.atLevel(feature.LastVersionWins) { // max_tasks is no reason to keep an older payload
		all.tasks = -(q.unfinished() - q.targets.tasks)
	}
	if adds.tasks == 0 && adds.bytes <= 0 || q.fitsLength(all) {
		return Accepted
	}
	return QueueFull
}

// hasLengthLimit reports whether the queue has a limit of length.
func (q *queueState) hasLengthLimit() bool {
	return q.rec.settings.MaxTasks != nil || q.rec.settings.MaxBytes != nil
}

// fitsLength reports whether the queue has room for more, by its limits of length.
func (q *queueState) fitsLength(more queueLength) bool { return q.allows(q.lengthFrom(0).plus(more)) }

// lengthFrom returns the length of the queue as a task of some depth sees it: only tasks that are at least as
// deep count. Callers wait for their children, so a queue that is full of callers must still admit children.
func (q *queueState) lengthFrom(depth uint32) (n queueLength) {
	if depth == 0 {
		return queueLength{q.unfinished(), q.liveBytes}.minus(q.targets)
	}
	for _, one := range q.called[min(int(depth)-1, len(q.called)):] {
		n = n.plus(one)
	}
	return n
}

// countCalled adds a task to queueState.called, or removes it.
func (q *queueState) countCalled(t *Task, sign int64) {
	if !t.IsChild() || !t.Unfinished() {
		return
	}
	i := int(t.Depth()) - 1
	q.called = append(q.called, make([]queueLength, max(i+1-len(q.called), 0))...)
	q.called[i] = q.called[i].plus(queueLength{sign, sign * q.m.liveBytes(t)})
	for n := len(q.called); n > 0 && q.called[n-1].tasks == 0; n-- {
		q.called = q.called[:n-1]
	}
}

// allows reports whether a length is within the queue's limits.
func (q *queueState) allows(all queueLength) bool {
	s := q.rec.settings
	return (s.MaxTasks == nil || uint64(all.tasks) <= *s.MaxTasks) && (s.MaxBytes == nil || uint64(all.bytes) <= *s.MaxBytes)
}

// unfinished counts the queue's tasks that have not ended.
func (q *queueState) unfinished() int64 {
	return q.deferred + q.counts[Scheduled] + q.counts[Ready] + q.counts[Running] + q.counts[Stopping]
}
