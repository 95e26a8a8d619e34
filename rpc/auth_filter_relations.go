package rpc

import (
	"slices"
	"strings"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// restrictedQueue replaces the queue name of a callback that the caller may not see. It is not a
// valid name, so a client that submits the spec again is rejected, and does not silently lose the
// callback.
const restrictedQueue = "(restricted)"

// redactSpec redacts the spec of a task or schedule, and reports whether the caller may read that
// record. A callback stays visible only if the caller has the same role in the callback's own
// queue. isCreator reports whether the caller created the record, in which case nothing is
// redacted.
func (r *redactor) redactSpec(spec *taskraftv1.TaskSpec, isCreator func() bool) (readable bool) {
	if spec == nil {
		return true
	}
	role := rights.Read
	hidden := func(s *taskraftv1.TaskSpec) bool { return !r.caller.May(role, queueOrDefault(s.GetQueue())) }
	all := slices.Concat([]*taskraftv1.TaskSpec{spec}, spec.OnSuccess, spec.OnDead, spec.FollowUp)
	if !slices.ContainsFunc(all, hidden) || isCreator() {
		return true
	}
	if hidden(spec) {
		role = rights.Watch
		for _, s := range all {
			s.Payload = nil
			s.PayloadBlob = ""
			s.Attachments = nil
		}
	}
	for _, callback := range all[1:] {
		if hidden(callback) {
			*callback = taskraftv1.TaskSpec{Queue: restrictedQueue}
		}
	}
	return role == rights.Read
}

// inUnreadableQueue reports whether a task is currently in a queue that the caller may not read, as
// it can be after a move.
func (r *redactor) inUnreadableQueue(id uint64) bool {
	found, _, err := r.s.findTask(r.ctx, leader.ReadOptions{Level: leader.Stale}, id)
	return err == nil && !stateview.For(r.caller, rights.Read).Task(found.Task)
}

// redactMoveEvent removes the previous queue from the detail of a move event, "queue=NEW (was
// OLD)", unless the caller may watch that queue.
func (r *redactor) redactMoveEvent(e *taskraftv1.Event) {
	before, rest, moved := strings.Cut(e.GetDetail(), " (was ")
	if old, after, _ := strings.Cut(rest, ")"); moved && e.GetType() == "updated" && !r.caller.May(rights.Watch, old) {
		e.Detail = before + after
	}
}
