package rpc

import (
	"context"
	"iter"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// rowFilter selects the rows of a list that a caller may see, which are the rows of the queues in
// which the caller has the role. The zero value selects all rows.
type rowFilter struct {
	caller *auth.Caller
	role   rights.Role
}

func newRowFilter(ctx context.Context, role rights.Role) rowFilter {
	call := tokenCallFrom(ctx)
	if call == nil || call.Caller().May(role, auth.AllQueues) {
		return rowFilter{}
	}
	return rowFilter{call.Caller(), role}
}

func (rf rowFilter) scope() stateview.Scope {
	if rf.caller == nil {
		return stateview.Everything
	}
	return stateview.For(rf.caller, rf.role)
}

// canSeeTask reports whether the caller is allowed to know that a task exists.
func canSeeTask(ctx context.Context, t *fsm.Task) bool {
	return newRowFilter(ctx, rights.Watch).scope().Task(t)
}

func (rf rowFilter) allowsQueue(name string) bool { return rf.scope().Queue(name) }

func (rf rowFilter) find(m *fsm.Machine, f *fsmpb.TaskFilter, before uint64, subsets ...fsm.Subset) iter.Seq[*fsm.Task] {
	return rf.scope().Find(m, f, before, subsets...)
}

// redact removes from a response the data that the caller may not read: the payloads, results,
// output and errors of queues that it may only watch, and the parts of a record that belong to
// other queues.
func (s *Server) redact(ctx context.Context, call *auth.Call, resp any) {
	c := call.Caller()
	if c.May(rights.Read, auth.AllQueues) {
		if !c.May(rights.Operate, auth.AllQueues) {
			clearBootIDs(resp)
		}
		return
	}
	if m, ok := resp.(*taskraftv1.GetStatusResponse); ok && !c.May(rights.Watch, auth.AllQueues) {
		m.PlainCallers = nil // these reveal the addresses of other clients
	}
	r := redactor{s: s, ctx: ctx, caller: c}
	switch m := resp.(type) {
	case *taskraftv1.GetBroadcastResponse:
		r.redactTask(m.GetTask())
		if !r.canRead(m.GetTask()) {
			for _, x := range m.GetTargets() {
				x.Result = nil
				x.ResultBlob = ""
				x.Error = ""
			}
		}
	case *taskraftv1.FollowTaskResponse:
		r.redactTask(m.GetTask())
		if (len(m.Output) > 0 && r.inUnreadableQueue(m.Output[0].GetTask())) || (m.Progress != nil && r.inUnreadableQueue(m.Progress.GetTask())) {
			m.Output, m.Progress = nil, nil
		}
	case interface{ GetTask() *taskraftv1.Task }:
		r.redactTask(m.GetTask())
	case interface{ GetTasks() []*taskraftv1.Task }:
		for _, x := range m.GetTasks() {
			r.redactListedTask(x)
		}
	case *taskraftv1.WatchTasksResponse:
		r.redactWatchResponse(m)
	case interface{ GetSchedule() *taskraftv1.Schedule }:
		r.redactSchedule(m.GetSchedule())
	case *taskraftv1.ListSchedulesResponse:
		for _, x := range m.GetSchedules() {
			r.redactSchedule(x)
		}
	case interface{ GetEvents() []*taskraftv1.Event }:
		for _, e := range m.GetEvents() {
			if !c.May(rights.Read, e.GetQueue()) || e.GetQueue() == "" {
				e.Error = ""
			}
			r.redactMoveEvent(e)
		}
	default:
		clearBootIDs(resp)
	}
}

// redactor redacts one response for one caller.
type redactor struct {
	s      *Server
	ctx    context.Context
	caller *auth.Caller
}

// canRead reports whether the caller may read a task, either because it has the read role in the
// task's queue or because it created the task.
func (r *redactor) canRead(x *taskraftv1.Task) bool {
	return x == nil || r.caller.May(rights.Read, x.GetSpec().GetQueue()) || r.createdTask(x.GetId())
}

// createdTask reports whether the caller's token created a task. It returns false if the lookup
// fails.
func (r *redactor) createdTask(id uint64) bool {
	found, err := r.s.findTaskOrTrimmed(r.ctx, leader.ReadOptions{Level: leader.Stale}, id)
	return err == nil && r.caller.IsCreator(found.Maker)
}

// redactListedTask removes the data that the caller may not read from one task of a list. Unlike
// redactTask, it never treats the caller as the creator of an archived task, because looking up the
// creator of each archived task would take too long.
func (r *redactor) redactListedTask(x *taskraftv1.Task) {
	r.redactTaskWith(x, func() bool { return !x.GetArchived() && r.createdTask(x.GetId()) })
}

func (r *redactor) redactTask(x *taskraftv1.Task) {
	r.redactTaskWith(x, func() bool { return r.createdTask(x.GetId()) })
}

func (r *redactor) redactTaskWith(x *taskraftv1.Task, isCreator func() bool) {
	if x != nil && !r.redactSpec(x.Spec, isCreator) {
		clearTaskContent(x)
	}
	if x.GetFullQueue() != "" && !r.caller.May(rights.Watch, x.FullQueue) {
		x.FullQueue = ""
	}
}

func clearTaskContent(x *taskraftv1.Task) {
	x.ResultRestricted = len(x.Result)+len(x.ResultBlob) > 0
	x.Result = nil
	x.ResultBlob = ""
	x.Error = ""
	x.ErrorGroup = ""
	x.Superseded = nil
	x.Summary = ""
	clearStepContent(x.Steps)
	for _, e := range x.Ended {
		e.Error = ""
		if e.Progress != nil {
			e.Progress.Message = ""
		}
	}
	if x.Progress != nil {
		x.Progress.Message = ""
	}
}

// redactWatchResponse redacts the finished tasks of a response. If the caller may not see a task at
// all, it reports the task as unknown instead. A caller can be watching such a task if the task did
// not exist yet when the watch request was authorized.
func (r *redactor) redactWatchResponse(m *taskraftv1.WatchTasksResponse) {
	kept := m.Ended[:0]
	for _, x := range m.Ended {
		if r.caller.May(rights.Watch, x.GetSpec().GetQueue()) || r.createdTask(x.GetId()) {
			r.redactTask(x)
			kept = append(kept, x)
		} else {
			m.Unknown = append(m.Unknown, x.GetId())
		}
	}
	m.Ended = kept
}

func (r *redactor) redactSchedule(x *taskraftv1.Schedule) {
	readable := r.redactSpec(x.GetSpec().GetTask(), func() bool { return r.createdSchedule(x) })
	for _, run := range append([]*taskraftv1.ScheduleRun{x.GetLastRun()}, x.GetHistory()...) {
		if run.GetError() != "" && (!readable || r.inUnreadableQueue(run.GetTask())) {
			run.Error = ""
		}
	}
}

// createdSchedule reports whether the caller's token created x. The version distinguishes x from a
// later schedule with the same name.
func (r *redactor) createdSchedule(x *taskraftv1.Schedule) (own bool) {
	// If the read fails, the caller is not treated as the creator.
	_, _ = r.s.node.Read(r.ctx, leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) {
		found := m.Schedule(x.GetName())
		own = found != nil && found.Version == x.GetVersion() && r.caller.IsCreator(found.Maker)
	})
	return own
}

// clearBootIDs removes the boot ids from a response, because a process uses its boot id to prove
// that it is a particular worker.
func clearBootIDs(resp any) {
	switch m := resp.(type) {
	case interface{ GetWorker() *taskraftv1.Worker }:
		if m.GetWorker() != nil {
			m.GetWorker().BootId = ""
		}
	case *taskraftv1.ListWorkersResponse:
		for _, w := range m.GetWorkers() {
			w.BootId = ""
		}
	}
}
