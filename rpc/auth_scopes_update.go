package rpc

import (
	"cmp"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// changeRequest is a request that may change tasks.
type changeRequest interface {
	GetChanges() *taskraftv1.TaskChanges
}

// authorizeChange authorizes an update or a retry of one task. Moving the task to another queue or
// replacing its payload makes workers run something new, so that also requires the role to submit
// such a task.
func authorizeChange(a *accessRequest) error {
	if err := authorizeTask(a); err != nil {
		return err
	}
	to := a.message.(changeRequest).GetChanges().GetQueue()
	retry, _ := a.message.(*taskraftv1.RetryTaskRequest)
	edited := retry != nil && (retry.Payload != nil || retry.PayloadBlob != "")
	if to == "" && !edited {
		return nil
	}
	id := a.message.(interface{ GetId() uint64 }).GetId()
	t, _, err := a.s.findTask(a.ctx, a.readOptions(), id)
	if err != nil {
		return err
	}
	return a.checkSubmit(&taskraftv1.TaskSpec{Queue: cmp.Or(to, t.Queue), Kind: t.Kind})
}

// authorizeChangeByFilter is authorizeChange for all tasks that match a filter. If the filter has
// no kind, any of the tasks may be a command, so a move requires the role to submit commands.
func authorizeChangeByFilter(a *accessRequest) error {
	if err := authorizeFilter(a); err != nil {
		return err
	}
	to := a.message.(changeRequest).GetChanges().GetQueue()
	if to == "" {
		return nil
	}
	kind := new(violations).parseFilter(a.message.(interface{ GetFilter() string }).GetFilter()).GetKind()
	err := a.checkSubmit(&taskraftv1.TaskSpec{Queue: to, Kind: cmp.Or(kind, fsm.KindCommand)})
	if kind == "" {
		return auth.WithAdvice(err, "without a kind in the filter (--kind), this could move commands")
	}
	return err
}

// authorizeChangeOfMany leaves the tasks' queues to the handler, which skips the tasks that the caller
// may not change. Any of the tasks may be a command, so a move requires the role to submit commands.
func authorizeChangeOfMany(a *accessRequest) error {
	if err := authorizeList(a); err != nil {
		return err
	}
	if to := a.message.(changeRequest).GetChanges().GetQueue(); to != "" {
		return a.checkSubmit(&taskraftv1.TaskSpec{Queue: to, Kind: fsm.KindCommand})
	}
	return nil
}

// authorizeSweep accepts any caller that could have started a bulk operation with the same filter.
func authorizeSweep(a *accessRequest) error {
	if a.call.Caller().May(rights.Operate, auth.AllQueues) {
		return requireAllQueues(a)
	}
	var sweep *fsm.Sweep
	id := a.message.(*taskraftv1.GetSweepRequest).GetId()
	if err := a.read(func(m *fsm.Machine) { sweep = m.Sweep(id) }); err != nil {
		return err
	}
	if sweep != nil && sweep.What.GetQueue() != "" && a.call.Caller().May(rights.Operate, sweep.What.GetQueue()) {
		return a.call.Want(a.role, sweep.What.GetQueue())
	}
	return requireAllQueues(a)
}
