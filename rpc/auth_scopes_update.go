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

// authorizeChange is for an update or a retry of one task. Moving it to another queue, or giving it another
// payload, makes workers run something new, so it also takes the role to submit that.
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

// authorizeChangeByFilter is the same for all tasks that match. Without a kind in the filter, any of them may be
// a command.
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

// authorizeSweep lets in whoever could have started a bulk operation with its filter.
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
