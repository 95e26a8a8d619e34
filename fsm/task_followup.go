package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// submitFollowUps submits the follow-ups of a finished task or batch, in the same entry. They
// cannot be rejected: length limits do not apply, and a task whose queue cannot be created goes
// into q instead.
func (m *Machine) submitFollowUps(q *queueState, from *taskOrigin, specs []*fsmpb.TaskSpec) {
	from.fallbackQueue = q
	for _, spec := range specs {
		clearTaskIdentity(spec)
		spec.After, spec.AfterItems = nil, nil
		m.createTask(spec, from)
	}
}

// pinForFollowUps protects t from retention until its follow-up tasks (next) exist, because they
// may read its result. t is about to finish. submitTaskFollowUps removes this protection, and from
// then on the follow-ups protect t themselves.
func (m *Machine) pinForFollowUps(t *Task, next []*fsmpb.TaskSpec) {
	if len(next) > 0 && m.atLevel(feature.Workflows) {
		m.replacePinOnTask(t.ID, noPin, pinWhileUnfinished)
	}
}

// submitTaskFollowUps submits the follow-ups of a task that has finished.
func (m *Machine) submitTaskFollowUps(q *queueState, t *Task, maker uint64, next []*fsmpb.TaskSpec) {
	if len(next) == 0 {
		return
	}
	from := &taskOrigin{predecessorID: t.ID, creatorToken: maker}
	if t.State != Succeeded && m.atLevel(feature.EndCallbacks) {
		from.trigger = endingOf(t)
	}
	m.submitFollowUps(q, from, next)
	m.limitGrowth(t, next)
	if m.atLevel(feature.Workflows) {
		m.replacePinOnTask(t.ID, pinWhileUnfinished, noPin)
	}
}

// endingOf returns what a callback stores about the finished task t.
func endingOf(t *Task) *fsmpb.EndingRecord {
	return &fsmpb.EndingRecord{State: uint32(t.State), Reason: t.Reason, Kind: t.Kind, RequestId: t.RequestID}
}

// canAddFollowUpQueues reports whether the queues of these follow-up tasks exist or can be created.
// The submit of an empty batch needs this check. If a follow-up's queue cannot be created, the
// follow-up normally falls back to the queue of a finished task. An empty batch has no tasks, and
// so no queue to fall back to.
func (m *Machine) canAddFollowUpQueues(lists ...[]*fsmpb.TaskSpec) bool {
	specs := slices.Concat(lists...)
	names := make(map[string]bool)
	for _, spec := range specs {
		if name := queueName(spec.GetQueue()); m.queueStates[name] == nil {
			names[name] = true
		}
	}
	return m.makeRoomForQueues(len(names), nil, specs)
}

// clearTaskIdentity removes a spec's request id and unique key, which could get it rejected or
// match it with an existing task.
func clearTaskIdentity(spec *fsmpb.TaskSpec) {
	spec.RequestId = ""
	spec.UniqueKey = ""
	spec.UniqueUntilStart = false
	spec.UniqueUntilResolved = false
}

// takeFollowUps returns the follow-ups of t, which has just finished. It removes them from t, so
// that they are not submitted again. It also makes t owe its callbacks for every ending. t must be a
// copy of the stored task.
func takeFollowUps(t *Task) []*fsmpb.TaskSpec {
	if t.IsBlocked() {
		t.EditExtras().Waiting = false
	}
	if n := len(t.Extras.FollowUp); n > 0 {
		t.EditExtras().OwedFollowUps = uint32(n)
	}
	var specs []*fsmpb.TaskSpec
	switch {
	case t.State == Succeeded && t.Extras.OnSuccess != nil:
		specs, t.EditExtras().OnSuccess = t.Extras.OnSuccess, nil
	case t.State == Dead && t.Extras.OnDead != nil:
		specs, t.EditExtras().OnDead = t.Extras.OnDead, nil
	}
	return specs
}

// followUpBytes returns the number of bytes that a spec's follow-ups count towards its queue's
// max_bytes.
func (m *Machine) followUpBytes(spec *fsmpb.TaskSpec) (n int64) {
	if !spec.HasCallbacks() || !m.atLevel(feature.Workflows) {
		return 0
	}
	for _, next := range spec.Callbacks() {
		n += int64(len(next.GetPayload()))
	}
	return n
}
