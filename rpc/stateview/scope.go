package stateview

import (
	"cmp"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/auth"
)

// Scope is the part of the state that a caller may see with one role. It covers the queues in which
// the caller has that role. It also covers the tasks, batches and schedules that the caller's token
// has created in other queues. The zero value covers nothing.
type Scope struct {
	caller *auth.Caller
	role   rights.Role
}

// Everything covers all records. It is the scope of the cluster key, and of a master's own reads.
var Everything = For(new(auth.Caller), rights.Read)

// For returns a caller's scope. A nil caller has not authenticated, and sees nothing.
func For(c *auth.Caller, role rights.Role) Scope { return Scope{c, role} }

// All reports whether the scope covers all queues, and with them the workers and batches that they share.
func (s Scope) All() bool { return s.may(s.role, auth.AllQueues) }

// Queue reports whether the scope covers a queue. The name "" stands for records that belong to no
// queue, such as the events of workers, and requires All.
func (s Scope) Queue(name string) bool { return s.may(s.role, cmp.Or(name, auth.AllQueues)) }

// Task reports whether the scope covers a task.
func (s Scope) Task(t *fsm.Task) bool { return s.Queue(t.Queue) || s.isCreator(t.Maker) }

// Schedule reports whether the scope covers a schedule.
func (s Scope) Schedule(c *fsm.Schedule) bool {
	return s.Queue(cmp.Or(c.Task.GetQueue(), fsm.DefaultQueue)) || s.isCreator(c.Maker)
}

func (s Scope) may(role rights.Role, queue string) bool {
	return s.caller != nil && s.caller.May(role, queue)
}

// isCreator reports whether the caller's token created a task, batch or schedule. maker is the
// token number that is stored with that object. The result is false for the work role, because
// creating a task does not permit running it.
func (s Scope) isCreator(maker uint64) bool {
	return s.caller != nil && s.role != rights.Work && s.caller.IsCreator(maker)
}

// Key identifies a scope in a cache. Scopes with equal keys cover the same records.
type Key struct {
	allQueues                  bool
	role                       rights.Role
	tokenNumber, tokenRevision uint64
}

// Key returns a comparable value that identifies the scope, for use as a cache key. It changes when
// the roles of the caller's token change.
func (s Scope) Key() Key {
	if s.All() || s.caller == nil || s.caller.CheckUpToDate() != nil {
		return Key{allQueues: s.All()}
	}
	return Key{role: s.role, tokenNumber: s.caller.Token.Number, tokenRevision: s.caller.Token.Revision}
}
