package rpc

import (
	"errors"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// authorizeSubmit authorizes the messages that submit tasks, immediately or through a schedule.
func authorizeSubmit(a *accessRequest) error {
	var err error
	switch m := a.message.(type) {
	case *taskraftv1.SubmitTaskRequest:
		return a.checkDependencies(a.checkSubmit(m.GetTask()), m.GetTask())
	case *taskraftv1.SubmitTasksRequest:
		return a.checkDependencies(a.checkSubmit(m.GetTasks()...), m.GetTasks()...)
	case *taskraftv1.SubmitBatchRequest:
		err = a.checkSubmit(m.GetBatch().GetFollowUp()...)
		if err == nil {
			err = a.checkSubmit(m.GetBatch().GetOnSuccess()...)
		}
		if err == nil {
			err = a.checkSubmit(m.GetTasks()...)
		}
		return a.checkDependencies(err, m.GetTasks()...)
	case *taskraftv1.CreateScheduleRequest:
		if isWorkerDeclaration(a.call, m) {
			return nil // the handler calls checkStoreSchedule, and answers a rejection itself
		}
		err = a.checkStoreSchedule(m)
	}
	return err
}

// authorizeUpload authorizes a blob upload. For an upload by an attempt, the state machine checks
// that the attempt belongs to the caller.
func authorizeUpload(a *accessRequest) error {
	switch u := a.message.(interface{ GetUpload() *taskraftv1.Upload }).GetUpload(); {
	// Only the first message of a stream describes the upload. If the first message lacks the
	// description, the handler rejects it.
	case u == nil:
		return nil
	case u.GetTask() != 0:
		return a.call.Want(rights.Work, auth.AnyQueue)
	default:
		return a.call.Want(a.role, queueOrDefault(u.GetQueue()))
	}
}

// checkSubmit checks that the caller may submit the tasks and all their callbacks.
func (a *accessRequest) checkSubmit(specs ...*taskraftv1.TaskSpec) error {
	return checkSubmitRoles(a.call, specs)
}

// roleChecker is an *auth.Caller, which checks a role once, or an *auth.Call, which continues to
// require the role until the call finishes.
type roleChecker interface {
	Want(role rights.Role, queue string) error
}

func checkSubmitRoles(caller roleChecker, specs []*taskraftv1.TaskSpec) error {
	var lastRole rights.Role
	lastQueue := ""
	for _, spec := range specs {
		role, queue := rights.Submit, queueOrDefault(spec.GetQueue())
		if spec.GetKind() == fsm.KindCommand || spec.GetCmd() != "" {
			role = rights.Command
		}
		if role != lastRole || queue != lastQueue { // most tasks need the same check as the previous one
			if err := caller.Want(role, queue); err != nil {
				return err
			}
			lastRole, lastQueue = role, queue
		}
		for _, callbacks := range [...][]*taskraftv1.TaskSpec{spec.GetOnSuccess(), spec.GetOnDead(), spec.GetFollowUp()} {
			if len(callbacks) > 0 {
				if err := checkSubmitRoles(caller, callbacks); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// checkDependencies checks that the caller is allowed to know of the tasks that specs wait for: it
// must have a role in their queue, or have created them. If err is not nil, it only returns err.
func (a *accessRequest) checkDependencies(err error, specs ...*taskraftv1.TaskSpec) error {
	if err != nil {
		return err
	}
	var found []*fsm.Options
	for _, spec := range specs {
		if len(spec.GetAfter()) == 0 {
			continue
		}
		_, err := a.s.node.Read(a.ctx, leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) {
			for _, id := range spec.GetAfter() {
				if t, _ := m.Task(id); t != nil {
					found = append(found, t.Options)
				}
			}
		})
		if err != nil {
			return a.s.toStatus(err)
		}
	}
	for _, t := range found {
		c := a.call.Caller()
		if !c.May(rights.Submit, t.Queue) && !c.May(rights.Work, t.Queue) && !c.IsCreator(t.Maker) {
			if err := a.call.WantFound(rights.Watch, t.Queue); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkStoreSchedule checks that the caller may create the request's schedule, or replace it if the
// request can do that.
func (a *accessRequest) checkStoreSchedule(m *taskraftv1.CreateScheduleRequest) error {
	err := a.checkSubmit(m.GetSpec().GetTask())
	if err == nil && (m.GetReplace() || m.GetApp() != "") {
		return a.checkReplaceSchedule(m)
	}
	return err
}

// checkReplaceSchedule checks that the caller may replace the existing schedule with the request's
// name.
func (a *accessRequest) checkReplaceSchedule(m *taskraftv1.CreateScheduleRequest) error {
	var old *fsm.Schedule
	task := m.GetSpec().GetTask()
	set := &fsmpb.SetSchedule{
		Schedule: m.GetName(), App: m.GetApp(), Revision: m.GetRevision(), KeepOwner: m.GetKeepOwner(),
		Task: &fsmpb.TaskSpec{Queue: task.GetQueue(), Kind: task.GetKind()},
	}
	if task.GetCmd() != "" {
		set.Task.Kind = fsm.KindCommand
	}
	if err := a.read(func(t *fsm.Machine) { old = t.Schedule(t.StoredScheduleName(set)) }); err != nil {
		return err
	}
	// The operate role is not needed if the name is free or the schedule is the caller's own.
	if old == nil || a.call.Caller().IsCreator(old.Maker) {
		return nil
	}
	err := a.call.Want(rights.Operate, queueOrDefault(m.GetSpec().GetTask().GetQueue()))
	if err == nil {
		err = a.call.WantFound(rights.Operate, scheduleQueue(old))
	}
	if r, ok := errors.AsType[*auth.Rejection](err); ok {
		taken := *r
		taken.Message = "another token's schedule has this name: choose another name, or replace that schedule, which requires the role operate on its current queue and on the new one, and " + r.Message
		return &taken
	}
	return err
}

// authorizeWorker authorizes the messages of workers. A completion can carry follow-ups (tasks to
// submit when it is applied). If a message has many reports, their follow-ups are not checked here
// but report by report, so that a rejection fails one attempt and not the whole worker.
func authorizeWorker(a *accessRequest) error {
	var queues []*taskraftv1.QueueWeight
	switch m := a.message.(type) {
	case *taskraftv1.WorkerMessage:
		if m.GetAttach() == nil {
			return nil
		}
		queues = m.GetAttach().GetQueues()
	case *taskraftv1.RequestTaskRequest:
		queues = m.GetQueues()
	case *taskraftv1.StartWaitsRequest:
		if err := a.checkSubmit(childSpecs(m.GetStart())...); err != nil {
			return err
		}
	case *taskraftv1.CompleteTaskRequest:
		if err := a.checkSubmit(m.GetCompletion().GetFollowUp()...); err != nil {
			return err
		}
	}
	for _, q := range queues {
		if err := a.call.Want(a.role, q.GetQueue()); err != nil {
			return err
		}
	}
	return a.call.Want(a.role, auth.AnyQueue)
}
