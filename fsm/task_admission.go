package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// admission checks tasks that are to be added together: which of their unique keys are taken, by
// the table or by an earlier one of them, and how full their queues become.
type admission struct {
	m               *Machine
	refuseTakenKeys bool                       // a taken key refuses the task; otherwise the task that holds it is returned instead
	keys            map[string]*fsmpb.TaskSpec // what the tasks of these keys become by the earlier ones
	queues          map[*queueState]queueLength
}

// queueLength is what a limit of a queue's length counts: unfinished tasks and the bytes of their
// payloads.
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
	return e.outcome(spec, queueLength{1, e.size(spec)}), 0
}

// admitsAgain checks a task whose unique key is taken by an earlier one of these or, if that is nil,
// by a task of the table.
func (e *admission) admitsAgain(spec, earlier *fsmpb.TaskSpec, holder uint64) (Outcome, uint64) {
	queue, frees := earlier.GetQueue(), queueLength{1, e.size(earlier)}
	if earlier == nil {
		t := e.m.replacedBy(spec)
		if t == nil {
			return Accepted, 0
		}
		if !e.m.callerOperates(t) {
			return KeyTaken, 0
		}
		queue, frees = t.Queue, queueLength{1, int64(len(t.Payload)) + int64(t.Extras.FollowUpBytes)}
		if t.mustFinish() {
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
	return e.outcome(spec, queueLength{1, e.size(spec)}.minus(frees)), 0
}

// size is what a task counts towards its queue's max_bytes.
func (e *admission) size(spec *fsmpb.TaskSpec) int64 {
	return int64(len(spec.GetPayload())) + e.m.followUpBytes(spec)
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
func (q *queueState) fitsLength(more queueLength) bool {
	s, all := q.rec.settings, queueLength{q.unfinished(), q.liveBytes}.minus(q.targets).plus(more)
	return (s.MaxTasks == nil || uint64(all.tasks) <= *s.MaxTasks) && (s.MaxBytes == nil || uint64(all.bytes) <= *s.MaxBytes)
}

// unfinished counts the queue's tasks that have not ended.
func (q *queueState) unfinished() int64 {
	return q.deferred + q.counts[Scheduled] + q.counts[Ready] + q.counts[Running] + q.counts[Stopping]
}
