package model

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// isReplacing reports whether a submit is meant to change the task that has its unique key: it can
// neither wait for others nor be a broadcast.
func isReplacing(s *fsmpb.TaskSpec) bool {
	return s.GetReplace() && s.GetBroadcast() == nil && len(s.GetAfter()) == 0 && len(s.GetAfterItems()) == 0
}

// isUntouched reports whether a task is still only what its submit said, and alone: no worker has ever
// had it, and no batch or broadcast counts on it.
func (t *Task) isUntouched() bool {
	return !t.Terminal() && !t.started && t.Attempts == 0 && len(t.pastAttempts) == 0 && t.broadcast == nil && t.Of == 0 && t.Batch == 0
}

// canBeReplaced reports whether a debounced submit takes a task's place in some way.
func (m *Machine) canBeReplaced(t *Task) bool {
	return t.isUntouched() || m.level >= 4 && t.broadcast == nil && t.Batch == 0
}

// isInProgress reports whether an older version is left to finish: a worker has it, or it is a workflow that
// has begun.
func (t *Task) isInProgress() bool { return t.isHeld() || !t.Terminal() && t.isWorkflow() }

// checkKeyAndLimits says why a submit is refused on account of its unique key or its queue's limits; "": it is not.
// becomes has what earlier tasks of the same call make of each key's task, and added what they add.
func (m *Machine) checkKeyAndLimits(s *fsmpb.TaskSpec, pendingSpecs map[string]*fsmpb.TaskSpec, added queueLoads) (outcome string, id uint64) {
	key := s.GetUniqueKey()
	t, earlier := m.uniqueKeyHolder(key), pendingSpecs[key]
	if key == "" {
		return m.chargeTask(added, s), 0
	}
	if t != nil && m.isHiddenFromCaller(t.ID, t.Maker) {
		return "KEY_TAKEN", 0
	}
	if t == nil && earlier == nil {
		pendingSpecs[key] = s
		return m.chargeTask(added, s), 0
	}
	if !isReplacing(s) || earlier.GetBroadcast() != nil || earlier == nil && !m.canBeReplaced(t) {
		return "", 0
	}
	queue := earlier.GetQueue()
	if earlier == nil {
		if queue = t.Queue; m.caller != nil && m.caller.Number != t.Maker && !m.caller.hasRole("operate", queue) {
			return "KEY_TAKEN", 0
		}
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
	case !t.isInProgress():
		more = queueLoad{0, more.bytes - len(t.Payload) - totalBlobSize(collectRefs(t.Attachments, t.PayloadBlob)...)}
	}
	return m.chargeLoad(added, queue, more), 0
}

// debounce makes a submit the last version of its key (S28), from level 4 on. A holder that has never
// started becomes it, unless it could then overtake an older version. Otherwise a new task does. Older
// versions are marked; those that go on are waited for, and the other unfinished ones are cancelled.
func (m *Machine) debounce(s *fsmpb.TaskSpec) (outcome string, id uint64) {
	holder := m.uniqueKeyHolder(s.GetUniqueKey())
	older := m.all.sorted(func(t *Task) bool {
		return t.Unique == s.GetUniqueKey() && t != holder && t.State != Succeeded && m.canBeReplaced(t) &&
			(m.caller == nil || m.caller.Number == t.Maker || m.caller.hasRole("operate", t.Queue))
	}, byID)
	inPlace := holder != nil && holder.isUntouched() && !slices.ContainsFunc(older, func(t *Task) bool { return t.isInProgress() && !holder.pendingParents[t.ID] })
	outcome, id = "ACCEPTED", m.lastTask+1
	if inPlace {
		outcome, id = "REPLACED", holder.ID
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

// replace makes the task what a submit says. Only what others have given it stays: its id, its first
// submit, its maker, its schedule, its parents and its signals.
func (m *Machine) replace(t *Task, s *fsmpb.TaskSpec) {
	if s.GetQueue() != t.Queue { // of two tasks of a call with one request id only the first is checked
		s = proto.CloneOf(s)
		s.Queue = t.Queue
	}
	n := m.buildTask(t.ID, s, m.now)
	if latest := t.Submitted + s.GetAtLatest(); s.GetAtLatest() != 0 && latest < n.Eligible {
		n.Eligible = latest
	}
	if n.Eligible <= m.now { // its turn may have come before
		n.Eligible, n.State = min(t.Eligible, m.now), Ready
	}
	if n.heldBack = t.heldBack; len(t.pendingParents) > 0 || n.heldBack {
		n.State = Scheduled
	}
	n.Generation, n.Submitted, n.Maker = t.Generation, t.Submitted, t.Maker
	n.Schedule, n.FireTime, n.Follows, n.FollowsBatch = t.Schedule, t.FireTime, t.Follows, t.FollowsBatch
	n.afterRun, n.parents, n.pendingParents, n.hasDependents, n.steps = t.afterRun, t.parents, t.pendingParents, t.hasDependents, t.steps
	n.readsInputs, n.round = t.readsInputs, t.round
	n.displaced = t.displaced || n.Key != t.Key
	m.expireTaskRequest(t)
	if r := m.requests[t.RequestID]; r != nil && r.task == t.ID {
		r.detached = true
	}
	if n.RequestID != "" {
		m.requests[n.RequestID] = m.newRequestRecord(n, s)
		m.requests[n.RequestID].creator = m.caller.number()
	}
	*t = *n
	m.touch(t)
}
