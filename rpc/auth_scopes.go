package rpc

import (
	"cmp"
	"context"
	"net"
	"strconv"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// accessRequest is one message from a caller with a token, together with the role that its method
// requires.
type accessRequest struct {
	s       *Server
	ctx     context.Context
	call    *auth.Call
	role    rights.Role
	message any
}

// authorizer checks that a caller has the required role in the queues that a message concerns. If
// the message names a task or a schedule, the authorizer looks it up to find its queue and creator.
// The lookup need not be atomic with the call: a task's creator never changes, and a call that was
// authorized just before its task moved to another queue counts as made before the move.
type authorizer func(a *accessRequest) error

// allowAnyToken accepts every token, even one that may have been revoked without this master's
// knowledge.
func allowAnyToken(*accessRequest) error { return nil }

// requireValidToken requires no role, but fails while this master is too far behind to know that
// the token is still valid.
func requireValidToken(a *accessRequest) error { return a.call.Caller().CheckUpToDate() }

func requireClusterKey(a *accessRequest) error { return auth.KeyOnlyError(a.call.Caller().Token) }

func requireAllQueues(a *accessRequest) error { return a.call.Want(a.role, auth.AllQueues) }

// authorizeList requires the method's role (a.role) in the queue that the request names, or in at
// least one queue if it names none. The handler omits the rows that the caller may not see.
func authorizeList(a *accessRequest) error {
	queue := auth.AnyQueue
	switch f := a.message.(type) {
	case interface{ GetQueue() string }:
		queue = f.GetQueue()
	case interface{ GetFilter() *taskraftv1.DeadFilter }:
		queue = f.GetFilter().GetQueue()
	}
	return a.call.Want(a.role, queue)
}

// authorizeNamedQueue requires the method's role (a.role) in the queue that the request's name
// field specifies.
func authorizeNamedQueue(a *accessRequest) error {
	name := a.message.(interface{ GetName() string }).GetName()
	if !queueNameRule.matches(name) { // the handler reports the invalid name
		return a.call.Want(a.role, auth.AnyQueue)
	}
	return a.call.Want(a.role, name)
}

// read calls f on the state, at the consistency level that the message requests.
func (a *accessRequest) read(f func(*fsm.Machine)) error {
	if _, err := a.s.node.Read(a.ctx, a.readOptions(), f); err != nil {
		return a.s.toStatus(err)
	}
	return nil
}

func (a *accessRequest) readOptions() leader.ReadOptions {
	o := leader.ReadOptions{Level: leader.Linearizable}
	if m, ok := a.message.(interface{ GetConsistency() taskraftv1.Consistency }); ok && m.GetConsistency() == taskraftv1.Consistency_STALE {
		o.Level = leader.Stale
	}
	if m, ok := a.message.(interface{ GetMinIndex() uint64 }); ok {
		o.MinIndex = m.GetMinIndex()
	}
	return o
}

// authorizeTask requires the method's role (a.role) in the queue of the task that the message
// names.
func authorizeTask(a *accessRequest) error {
	return a.checkTask(a.message.(interface{ GetId() uint64 }).GetId(), false)
}

// authorizeTaskOrCreator is authorizeTask, but also accepts the token that created the task.
func authorizeTaskOrCreator(a *accessRequest) error {
	return a.checkTask(a.message.(interface{ GetId() uint64 }).GetId(), true)
}

// authorizeTaskOrKey is authorizeTaskOrCreator for a request that may name its task by a unique
// key or a request id. Such a request is left for the handler to check, because the key can pass to
// another task before the handler looks it up.
func authorizeTaskOrKey(a *accessRequest) error {
	if a.message.(interface{ GetUniqueKey() string }).GetUniqueKey() != "" {
		return nil
	}
	if get, ok := a.message.(*taskraftv1.GetTaskRequest); ok && get.GetRequestId() != "" {
		return nil
	}
	return authorizeTaskOrCreator(a)
}

// authorizeSignal authorizes sending a signal to a task. It accepts the task's creator, and callers
// with the signal or operate role in the task's queue. A signal that can also start its task
// requires the permission to submit that task instead.
//
// The state machine checks the permission in two further cases: if the request names its task by a
// unique key, and if the queue is set to require the signal role.
func authorizeSignal(a *accessRequest) error {
	m := a.message.(signalRequest)
	if m.GetStart() != nil {
		return a.checkSubmit(m.GetStart())
	}
	if m.GetUniqueKey() != "" {
		return nil
	}
	// Make a rejection name the signal role instead of the operate role. The signal role grants
	// less, and is enough to send signals whatever the queue's settings.
	a.role = rights.Signal
	return a.checkTask(m.GetId(), true, rights.Signal, rights.Operate)
}

// authorizeTaskOrWorker is authorizeTaskOrCreator, but also accepts the workers of the task's
// queue.
func authorizeTaskOrWorker(a *accessRequest) error {
	return a.checkTask(a.message.(interface{ GetId() uint64 }).GetId(), true, rights.Work)
}

// checkTask requires a.role or one of otherRoles in a task's queue. If allowCreator is set, it also
// accepts the token that created the task.
//
// checkTask rejects a request for a missing task itself. If it left that to the handler, another
// caller could create a task with this id before the handler runs.
func (a *accessRequest) checkTask(id uint64, allowCreator bool, otherRoles ...rights.Role) error {
	if id == 0 {
		return invalidFieldError("id", "missing, want a task id of 1 or more")
	}
	t, err := a.s.findTaskOrTrimmed(a.ctx, a.readOptions(), id)
	switch {
	case err != nil:
		return err
	case allowCreator && a.call.Caller().IsCreator(t.Maker):
		return nil
	}
	for _, role := range otherRoles {
		if a.call.Caller().May(role, t.Queue) {
			return a.call.Want(role, t.Queue)
		}
	}
	return a.call.WantFound(a.role, t.Queue)
}

// authorizeTasksOrCreator is authorizeTaskOrCreator for a message that names many tasks. It ignores
// missing tasks, because their absence is not confidential.
func authorizeTasksOrCreator(a *accessRequest) error {
	// Collect only the tasks' options, because whole tasks would keep their workflow histories in
	// memory.
	var found []*fsm.Options
	err := a.read(func(m *fsm.Machine) {
		for _, id := range a.message.(interface{ GetIds() []uint64 }).GetIds() {
			if t, _ := m.Task(id); t != nil {
				found = append(found, t.Options)
			}
		}
	})
	for _, t := range found {
		if err == nil && !a.call.Caller().IsCreator(t.Maker) {
			err = a.call.WantFound(a.role, t.Queue)
		}
	}
	return err
}

// authorizeBatch requires the method's role (a.role) in all queues, unless the caller's token
// created the batch.
func authorizeBatch(a *accessRequest) error {
	id := a.message.(interface{ GetId() uint64 }).GetId()
	if a.call.Caller().May(a.role, auth.AllQueues) {
		return requireAllQueues(a)
	}
	var b *fsm.Batch
	if err := a.read(func(m *fsm.Machine) { b = m.Batch(id) }); err != nil {
		return err
	}
	if b != nil && a.call.Caller().IsCreator(b.Maker) {
		return nil
	}
	return requireAllQueues(a)
}

// authorizeSchedule requires the method's role (a.role) in the queue of the task that the named
// schedule submits.
func authorizeSchedule(a *accessRequest) error { return a.checkSchedule(false) }

func authorizeScheduleOrCreator(a *accessRequest) error { return a.checkSchedule(true) }

func (a *accessRequest) checkSchedule(allowCreator bool) error {
	name := a.message.(interface{ GetName() string }).GetName()
	var c *fsm.Schedule
	if err := a.read(func(m *fsm.Machine) { c = m.Schedule(name) }); err != nil {
		return err
	}
	switch {
	case c != nil && allowCreator && a.call.Caller().IsCreator(c.Maker):
		return nil
	case c != nil:
		return a.call.WantFound(a.role, scheduleQueue(c))
	// The schedule does not exist, but this caller could have created it. Such a caller gets "not
	// found" instead of a permission error.
	case allowCreator && a.call.Caller().May(rights.Submit, auth.AnyQueue):
		a.role = rights.Submit
	}
	if err := a.call.Want(a.role, auth.AnyQueue); err != nil {
		return err
	}
	return outcomeError(fsm.NoSchedule, map[string]string{"schedule": name})
}

// authorizeListOrCreator is authorizeList for lists that also include the caller's own submissions,
// so the submit role is sufficient.
func authorizeListOrCreator(a *accessRequest) error {
	if a.call.Caller().May(rights.Submit, auth.AnyQueue) {
		a.role = rights.Submit
	}
	return authorizeList(a)
}

func scheduleQueue(c *fsm.Schedule) string { return queueOrDefault(c.Task.GetQueue()) }

// queueOrDefault returns name, or the default queue if name is empty.
func queueOrDefault(name string) string {
	if name == "" {
		return fsm.DefaultQueue
	}
	return name
}

// authorizeFilter authorizes a change to all tasks that match a filter. A filter without a queue
// can match any queue, so it requires the role in all queues.
func authorizeFilter(a *accessRequest) error {
	var v violations
	f := v.parseFilter(a.message.(interface{ GetFilter() string }).GetFilter())
	if err := v.err(); err != nil {
		return err
	}
	// A filter by text, or by the error of retrying tasks, also requires the read role, because the
	// number of matches reveals what the tasks contain.
	if f.text != nil || (f.Group != 0 && f.ScheduledFor != 0) {
		if err := a.call.Want(rights.Read, cmp.Or(f.GetQueue(), auth.AllQueues)); err != nil {
			return err
		}
	}
	return a.checkQueueOrAll(f.GetQueue())
}

func authorizeDeadFilter(a *accessRequest) error {
	return a.checkQueueOrAll(a.message.(*taskraftv1.RetryDeadRequest).GetFilter().GetQueue())
}

func (a *accessRequest) checkQueueOrAll(queue string) error {
	if queue == "" {
		return auth.WithAdvice(requireAllQueues(a), "without a queue in the filter (--queue), this applies to all queues")
	}
	return a.call.Want(a.role, queue)
}

// authorizePushWorker authorizes adding or removing a push worker (a worker that the leader dials).
// That normally requires the method's role (a.role) in all queues. The work role is enough in two
// cases:
//   - The worker registers itself, at an address on the host that it calls from.
//   - The worker removes a registration that was made with its own token.
//
// When a worker registers itself, the state machine stores its token, and the leader assigns tasks
// according to that token's permissions.
func authorizePushWorker(a *accessRequest) error {
	isSelf := false
	switch m := a.message.(type) {
	case *taskraftv1.AddWorkerRequest:
		isSelf = m.GetSelf() && isCallerHost(a.ctx, m.GetPush())
	case *taskraftv1.RemoveWorkerRequest:
		err := a.read(func(t *fsm.Machine) {
			for p := range t.Pushes() {
				isSelf = isSelf || ((p.Worker == m.GetWorkerId() || p.Addr == m.GetWorkerId()) && a.call.Caller().IsCreator(p.Token))
			}
		})
		if err != nil {
			return err
		}
	}
	if isSelf && a.call.Caller().May(rights.Work, auth.AnyQueue) {
		return a.call.Want(rights.Work, auth.AnyQueue)
	}
	return requireAllQueues(a)
}

// isCallerHost reports whether addr, a host:port, is on the host that the call comes from.
func isCallerHost(ctx context.Context, addr string) bool {
	host, port, err := net.SplitHostPort(addr)
	if n, portErr := strconv.ParseUint(port, 10, 16); err != nil || portErr != nil || n == 0 {
		return false
	}
	from, _, err := net.SplitHostPort(remoteAddr(ctx))
	if err != nil {
		from = remoteAddr(ctx)
	}
	caller := net.ParseIP(from)
	if ip := net.ParseIP(host); ip != nil || caller == nil {
		return caller != nil && ip.Equal(caller)
	}
	resolved, err := net.DefaultResolver.LookupIPAddr(ctx, host)
	for _, k := range resolved {
		if err == nil && k.IP.Equal(caller) {
			return true
		}
	}
	return false
}
