package model

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// isReplacing reports whether a spec asks to replace the task that holds its unique key. A spec
// with dependencies or a broadcast cannot replace a task.
func isReplacing(s *fsmpb.TaskSpec) bool {
	return s.GetReplace() && s.GetBroadcast() == nil && len(s.GetAfter()) == 0 && len(s.GetAfterItems()) == 0
}

// isUnstartedPlainTask reports whether a task is unfinished, has never been assigned to a worker, and is not
// part of a batch or broadcast.
func (t *Task) isUnstartedPlainTask() bool {
	return !t.Terminal() && !t.started && t.Attempts == 0 && len(t.pastAttempts) == 0 && t.broadcast == nil && t.Of == 0 && t.Batch == 0
}

// canBeReplaced reports whether a debounced submit can supersede a task, either in place or with a
// new task.
func (m *Machine) canBeReplaced(t *Task) bool {
	return t.isUnstartedPlainTask() || (m.level >= 4 && t.broadcast == nil && t.Batch == 0)
}

// isInProgress reports whether a worker holds the task, or the task is an unfinished workflow that
// has started. Such a task is allowed to finish when a debounced submit supersedes it.
func (t *Task) isInProgress() bool { return t.isHeld() || (!t.Terminal() && t.isWorkflow()) }

// checkKeyAndLimits returns the outcome that rejects a spec because of its unique key or its
// queue's limits, or "". The other arguments track the earlier specs of the same submit.
// pendingSpecs maps each unique key to the spec that its task will have, and added holds the load
// that those specs add to each queue.
func (m *Machine) checkKeyAndLimits(s *fsmpb.TaskSpec, pendingSpecs map[scopedKey]*fsmpb.TaskSpec, added queueLoads) (outcome string, id uint64) {
	key := m.specKey(s)
	t, earlier := m.uniqueKeyHolder(key), pendingSpecs[key]
	if key.text == "" {
		return m.chargeTask(added, s), 0
	}
	if m.comesFromHolder(s, t) {
		t = nil
	}
	if t != nil && m.isHiddenFromCaller(t.ID, t.Maker) {
		return "KEY_TAKEN", 0
	}
	if t != nil && t.State == Dead {
		return "KEY_HOLDER_DEAD", t.ID
	}
	if t == nil && earlier == nil {
		pendingSpecs[key] = s
		return m.chargeTask(added, s), 0
	}
	if !isReplacing(s) || earlier.GetBroadcast() != nil || (earlier == nil && !m.canBeReplaced(t)) {
		return "", 0
	}
	queue := earlier.GetQueue()
	if earlier == nil {
		queue = t.Queue
		if m.caller != nil && m.caller.Number != t.Maker && !m.caller.hasRole("operate", queue) {
			return "KEY_TAKEN", 0
		}
		queue = t.KeyQueue
	}
	if queue != s.GetQueue() {
		if t != nil {
			id = t.ID
		}
		return "UNIQUE_KEY_TAKEN", id
	}
	pendingSpecs[key] = s
	more := specLoad(s)
	switch {
	case earlier != nil:
		more = queueLoad{0, more.bytes - specLoad(earlier).bytes}
	case !t.isInProgress() && t.Queue == queue:
		more = queueLoad{0, more.bytes - len(t.Payload) - totalBlobSize(collectRefs(t.Attachments, t.PayloadBlob)...)}
	}
	return m.chargeLoad(added, queue, more), 0
}

// debounce makes a submit supersede all older tasks with its unique key (S28). It is used from
// feature level 4 on.
//
// If the task that holds the key has never started, it is replaced in place, unless it has
// moved to another queue, or could then overtake an older task with the key. Otherwise a new task is created. The older tasks are marked
// as replaced. The new task waits for those that are in progress, and the other unfinished ones are
// cancelled.
func (m *Machine) debounce(s *fsmpb.TaskSpec) (outcome string, id uint64) {
	holder := m.uniqueKeyHolder(m.specKey(s))
	older := m.all.sorted(func(t *Task) bool {
		return m.taskKey(t) == m.specKey(s) && t != holder && t.State != Succeeded && m.canBeReplaced(t) &&
			(m.caller == nil || m.caller.Number == t.Maker || m.caller.hasRole("operate", t.Queue))
	}, byID)
	inPlace := holder != nil && holder.isUnstartedPlainTask() && holder.Queue == holder.KeyQueue && !slices.ContainsFunc(older, func(t *Task) bool { return t.isInProgress() && !holder.pendingParents[t.ID] })
	outcome, id = "ACCEPTED", m.lastTask+1
	if inPlace {
		outcome, id = "REPLACED", holder.ID
		m.cancelOverwrittenVersion(holder)
		m.replace(holder, s)
	} else if holder != nil {
		older = append(older, holder)
	}
	s = proto.CloneOf(s)
	for _, t := range older {
		m.touch(t)
		t.ReplacedBy = cmp.Or(t.ReplacedBy, id)
		if t.isInProgress() {
			s.After, s.AfterRun = append(s.After, t.ID), true
		}
	}
	if !inPlace {
		m.createSubmitted(s, nil)
	}
	m.assignVersion(m.tasks[id])
	for _, t := range older {
		if t.isWaiting() && !t.isInProgress() {
			m.finish(t, Cancelled, "replaced")
		}
	}
	return outcome, id
}

// replace rebuilds a task from a new spec. The task keeps only the properties that do not come from
// a spec, such as its id, first submit time, creator, schedule, parents and signals.
func (m *Machine) replace(t *Task, s *fsmpb.TaskSpec) {
	// The task must stay in its queue. The spec can name another queue if two specs of a submit
	// share a request id, because only the first of them was checked.
	if s.GetQueue() != t.Queue {
		s = proto.CloneOf(s)
		s.Queue = t.Queue
	}
	n := m.buildTask(t.ID, s, m.now)
	if latest := t.Submitted + s.GetAtLatest(); s.GetAtLatest() != 0 && latest < n.Eligible {
		n.Eligible = latest
	}
	if n.Eligible <= m.now { // keep an earlier position in the queue
		n.Eligible, n.State = min(t.Eligible, m.now), Ready
	}
	n.heldBack = t.heldBack
	if len(t.pendingParents) > 0 || n.heldBack {
		n.State = Scheduled
	}
	n.Generation = t.Generation
	n.Submitted = t.Submitted
	n.Maker = t.Maker
	n.Schedule = t.Schedule
	n.FireTime = t.FireTime
	n.Follows = t.Follows
	n.FollowsBatch = t.FollowsBatch
	n.runsIfParentFails = t.runsIfParentFails
	n.parents = t.parents
	n.pendingParents = t.pendingParents
	n.hasDependents = t.hasDependents
	n.steps = t.steps
	n.readsInputs, n.round = t.readsInputs, t.round
	n.displaced = t.displaced || n.Key != t.Key
	m.expireTaskRequest(t)
	if _, r := m.requestOfTask(t.RequestID, t.ID); r != nil {
		r.detached = true
	}
	if n.RequestID != "" {
		m.requests[m.requestKey(s)] = m.newRequestRecord(n, s)
		m.requests[m.requestKey(s)].creator = m.caller.number()
	}
	*t = *n
	m.touch(t)
}
