package model

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// replaces reports whether a submit is meant to change the task that has its unique key: it can
// neither wait for others nor be a broadcast.
func replaces(s *fsmpb.TaskSpec) bool {
	return s.GetReplace() && s.GetBroadcast() == nil && len(s.GetAfter()) == 0 && len(s.GetAfterItems()) == 0
}

// untouched reports whether a task is still only what its submit said, and alone: no worker has ever
// had it, and no batch or broadcast counts on it.
func (t *Task) untouched() bool {
	return !t.Terminal() && !t.started && t.Attempts == 0 && len(t.ended) == 0 && t.broadcast == nil && t.Of == 0 && t.Batch == 0
}

// givesWay reports whether a debounced submit takes a task's place in some way.
func (m *Machine) givesWay(t *Task) bool {
	return t.untouched() || m.level >= 4 && t.broadcast == nil && t.Batch == 0
}

// goesOn reports whether an older version is left to finish: a worker has it, or it is a workflow that
// has begun.
func (t *Task) goesOn() bool { return t.held() || !t.Terminal() && t.isWorkflow() }

// heldKey says why a submit is refused on account of its unique key or its queue's limits; "": it is not.
// becomes has what earlier tasks of the same call make of each key's task, and added what they add.
func (m *Machine) heldKey(s *fsmpb.TaskSpec, becomes map[string]*fsmpb.TaskSpec, added loads) (outcome string, id uint64) {
	key := s.GetUniqueKey()
	t, before := m.holder(key), becomes[key]
	if key == "" {
		return m.takesTask(added, s), 0
	}
	if t != nil && m.hidden(t.ID, t.Maker) {
		return "KEY_TAKEN", 0
	}
	if t == nil && before == nil {
		becomes[key] = s
		return m.takesTask(added, s), 0
	}
	if !replaces(s) || before.GetBroadcast() != nil || before == nil && !m.givesWay(t) {
		return "", 0
	}
	queue := before.GetQueue()
	if before == nil {
		if queue = t.Queue; m.caller != nil && m.caller.Number != t.Maker && !m.caller.may("operate", queue) {
			return "KEY_TAKEN", 0
		}
	}
	if queue != s.GetQueue() {
		if t != nil {
			id = t.ID
		}
		return "UNIQUE_KEY_TAKEN", id
	}
	becomes[key] = s
	more := loadOf(s)
	switch {
	case before != nil:
		more = load{0, more.bytes - loadOf(before).bytes}
	case !t.goesOn():
		more = load{0, more.bytes - len(t.Payload) - sizeOf(refs(t.Attachments, t.PayloadBlob)...)}
	}
	return m.takes(added, queue, more), 0
}

// debounce makes a submit the last version of its key (S28), from level 4 on. A holder that has never
// started becomes it, unless it could then overtake an older version. Otherwise a new task does. Older
// versions are marked; those that go on are waited for, and the other unfinished ones are cancelled.
func (m *Machine) debounce(s *fsmpb.TaskSpec) (outcome string, id uint64) {
	holder := m.holder(s.GetUniqueKey())
	older := m.all.sorted(func(t *Task) bool {
		return t.Unique == s.GetUniqueKey() && t != holder && t.State != Succeeded && m.givesWay(t) &&
			(m.caller == nil || m.caller.Number == t.Maker || m.caller.may("operate", t.Queue))
	}, byID)
	inPlace := holder != nil && holder.untouched() && !slices.ContainsFunc(older, func(t *Task) bool { return t.goesOn() && !holder.pending[t.ID] })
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
		if t.goesOn() {
			s.After, s.AfterRun = append(s.After, t.ID), true
		}
	}
	if !inPlace {
		m.create(s, nil)
	}
	m.noteVersion(m.tasks[id])
	for _, t := range older {
		if t.idle() && !t.goesOn() {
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
	n := m.build(t.ID, s, m.now)
	if latest := t.Submitted + s.GetAtLatest(); s.GetAtLatest() != 0 && latest < n.Eligible {
		n.Eligible = latest
	}
	if n.Eligible <= m.now { // its turn may have come before
		n.Eligible, n.State = min(t.Eligible, m.now), Ready
	}
	if n.heldBack = t.heldBack; len(t.pending) > 0 || n.heldBack {
		n.State = Scheduled
	}
	n.Generation, n.Submitted, n.Maker = t.Generation, t.Submitted, t.Maker
	n.Schedule, n.FireTime, n.Follows, n.FollowsBatch = t.Schedule, t.FireTime, t.Follows, t.FollowsBatch
	n.afterRun, n.parents, n.pending, n.awaited, n.steps = t.afterRun, t.parents, t.pending, t.awaited, t.steps
	n.reads, n.round = t.reads, t.round
	n.displaced = t.displaced || n.Key != t.Key
	m.forgetRequest(t)
	if r := m.requests[t.RequestID]; r != nil && r.task == t.ID {
		r.over = true
	}
	if n.RequestID != "" {
		m.requests[n.RequestID] = m.newRequest(n, s)
		m.requests[n.RequestID].maker = m.caller.number()
	}
	*t = *n
	m.touch(t)
}
