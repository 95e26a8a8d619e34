package rpc

import (
	"slices"
	"strings"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// restrictedQueue replaces the queue of a callback that the caller may not see. It is no valid name, so a
// client that submits the spec again is rejected, and does not silently lose the callback.
const restrictedQueue = "(restricted)"

// redactSpec trims the spec of a task or schedule, and reports whether the caller may read that record. A
// callback requires the same role in its own queue. made reports whether the record is the caller's.
func (r *redactor) redactSpec(spec *taskraftv1.TaskSpec, isCreator func() bool) (readable bool) {
	if spec == nil {
		return true
	}
	role := rights.Read
	hidden := func(s *taskraftv1.TaskSpec) bool { return !r.caller.May(role, queueOrDefault(s.GetQueue())) }
	all := slices.Concat([]*taskraftv1.TaskSpec{spec}, spec.OnSuccess, spec.OnDead)
	if !slices.ContainsFunc(all, hidden) || isCreator() {
		return true
	}
	if hidden(spec) {
		role = rights.Watch
		for _, s := range all {
			s.Payload, s.PayloadBlob, s.Attachments = nil, "", nil
		}
	}
	for _, callback := range all[1:] {
		if hidden(callback) {
			*callback = taskraftv1.TaskSpec{Queue: restrictedQueue}
		}
	}
	return role == rights.Read
}

// inUnreadableQueue reports whether a task is now in a queue that the caller may not read.
func (r *redactor) inUnreadableQueue(id uint64) bool {
	found, _, err := r.s.findTask(r.ctx, leader.ReadOptions{Level: leader.Stale}, id)
	return err == nil && !stateview.For(r.caller, rights.Read).Task(found.Task)
}

// redactMoveEvent hides the previous queue in the event of a move, "queue=NEW (was OLD)", unless the caller may watch it.
func (r *redactor) redactMoveEvent(e *taskraftv1.Event) {
	before, rest, moved := strings.Cut(e.GetDetail(), " (was ")
	if old, after, _ := strings.Cut(rest, ")"); moved && e.GetType() == "updated" && !r.caller.May(rights.Watch, old) {
		e.Detail = before + after
	}
}
