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

// seen tells which rows of a list its caller gets: those of queues in which it has a role. The
// zero value is for who may see all.
type seen struct {
	caller *auth.Caller
	role   rights.Role
}

func seenBy(ctx context.Context, role rights.Role) seen {
	call := callOf(ctx)
	if call == nil || call.Caller().May(role, auth.AllQueues) {
		return seen{}
	}
	return seen{call.Caller(), role}
}

func (v seen) scope() stateview.Scope {
	if v.caller == nil {
		return stateview.Everything
	}
	return stateview.For(v.caller, v.role)
}

// sees reports whether the caller may know of a task.
func sees(ctx context.Context, t *fsm.Task) bool { return seenBy(ctx, rights.Watch).scope().Task(t) }

func (v seen) queue(name string) bool { return v.scope().Queue(name) }

func (v seen) find(m *fsm.Machine, f *fsmpb.TaskFilter, before uint64) iter.Seq[*fsm.Task] {
	return v.scope().Find(m, f, before)
}

// trim takes out of an answer what its caller may not read: payloads, results, output and errors
// of queues that it may only watch, and the parts of a record that belong to other queues.
func (s *Server) trim(ctx context.Context, call *auth.Call, answer any) {
	c := call.Caller()
	if c.May(rights.Read, auth.AllQueues) {
		if !c.May(rights.Operate, auth.AllQueues) {
			trimWorkers(answer)
		}
		return
	}
	if m, ok := answer.(*taskraftv1.GetStatusResponse); ok && !c.May(rights.Watch, auth.AllQueues) {
		m.PlainCallers = nil // where others are
	}
	t := trimmer{s: s, ctx: ctx, caller: c}
	switch m := answer.(type) {
	case *taskraftv1.GetBroadcastResponse:
		if t.task(m.GetTask()); !t.reads(m.GetTask()) {
			for _, x := range m.GetTargets() {
				x.Result, x.ResultBlob, x.Error = nil, "", ""
			}
		}
	case *taskraftv1.FollowTaskResponse:
		t.task(m.GetTask())
		if len(m.Output) > 0 && t.movedAway(m.Output[0].GetTask()) || m.Progress != nil && t.movedAway(m.Progress.GetTask()) {
			m.Output, m.Progress = nil, nil
		}
	case interface{ GetTask() *taskraftv1.Task }:
		t.task(m.GetTask())
	case interface{ GetTasks() []*taskraftv1.Task }:
		for _, x := range m.GetTasks() {
			t.row(x)
		}
	case *taskraftv1.WatchTasksResponse:
		t.ended(m)
	case interface{ GetSchedule() *taskraftv1.Schedule }:
		t.schedule(m.GetSchedule())
	case *taskraftv1.ListSchedulesResponse:
		for _, x := range m.GetSchedules() {
			t.schedule(x)
		}
	case interface{ GetEvents() []*taskraftv1.Event }:
		for _, e := range m.GetEvents() {
			if !c.May(rights.Read, e.GetQueue()) || e.GetQueue() == "" {
				e.Error = ""
			}
			t.move(e)
		}
	default:
		trimWorkers(answer)
	}
}

// trimmer trims one answer.
type trimmer struct {
	s      *Server
	ctx    context.Context
	caller *auth.Caller
}

// reads reports whether the caller may read a task: its queue, or because it has made it.
func (t *trimmer) reads(x *taskraftv1.Task) bool {
	return x == nil || t.caller.May(rights.Read, x.GetSpec().GetQueue()) || t.made(x.GetId())
}

func (t *trimmer) made(id uint64) bool {
	found, err := t.s.lookUpRecent(t.ctx, leader.ReadOptions{Level: leader.Stale}, id)
	return err == nil && t.caller.IsCreator(found.Maker)
}

// row is task for a list. Looking up who made each of its archived tasks would take too long.
func (t *trimmer) row(x *taskraftv1.Task) {
	t.taskOf(x, func() bool { return !x.GetArchived() && t.made(x.GetId()) })
}

func (t *trimmer) task(x *taskraftv1.Task) { t.taskOf(x, func() bool { return t.made(x.GetId()) }) }

func (t *trimmer) taskOf(x *taskraftv1.Task, made func() bool) {
	if x != nil && !t.spec(x.Spec, made) {
		trimTask(x)
	}
	if x.GetFullQueue() != "" && !t.caller.May(rights.Watch, x.FullQueue) {
		x.FullQueue = ""
	}
}

func trimTask(x *taskraftv1.Task) {
	x.ResultRestricted = len(x.Result)+len(x.ResultBlob) > 0
	x.Result, x.ResultBlob, x.Error, x.Superseded, x.Summary = nil, "", "", nil, ""
	trimSteps(x.Steps)
	for _, e := range x.Ended {
		e.Error = ""
	}
	if x.Progress != nil {
		x.Progress.Message = ""
	}
}

// ended also takes out tasks that the caller may not see at all: they were not there when it
// asked for them.
func (t *trimmer) ended(m *taskraftv1.WatchTasksResponse) {
	kept := m.Ended[:0]
	for _, x := range m.Ended {
		if t.caller.May(rights.Watch, x.GetSpec().GetQueue()) || t.made(x.GetId()) {
			t.task(x)
			kept = append(kept, x)
		} else {
			m.Unknown = append(m.Unknown, x.GetId())
		}
	}
	m.Ended = kept
}

func (t *trimmer) schedule(x *taskraftv1.Schedule) {
	reads := t.spec(x.GetSpec().GetTask(), func() bool { return t.madeSchedule(x) })
	for _, run := range append([]*taskraftv1.ScheduleRun{x.GetLastRun()}, x.GetHistory()...) {
		if run.GetError() != "" && (!reads || t.movedAway(run.GetTask())) {
			run.Error = ""
		}
	}
}

// madeSchedule reports whether x is the caller's. The version tells it from a later one of its name.
func (t *trimmer) madeSchedule(x *taskraftv1.Schedule) (own bool) {
	_, _ = t.s.node.Read(t.ctx, leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) { // as in made
		found := m.Schedule(x.GetName())
		own = found != nil && found.Version == x.GetVersion() && t.caller.IsCreator(found.Maker)
	})
	return own
}

// trimWorkers takes out the boot ids, by which a process proves to be a worker.
func trimWorkers(answer any) {
	switch m := answer.(type) {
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
