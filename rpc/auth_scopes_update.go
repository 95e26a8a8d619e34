package rpc

import (
	"cmp"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// changing is a request that may change tasks.
type changing interface {
	GetChanges() *taskraftv1.TaskChanges
}

// changed is for an update or a retry of one task. Moving it to another queue, or giving it another
// payload, makes workers run something new, so it also takes the role to submit that.
func changed(a *asking) error {
	if err := ofTask(a); err != nil {
		return err
	}
	to := a.message.(changing).GetChanges().GetQueue()
	retry, _ := a.message.(*taskraftv1.RetryTaskRequest)
	edited := retry != nil && (retry.Payload != nil || retry.PayloadBlob != "")
	if to == "" && !edited {
		return nil
	}
	id := a.message.(interface{ GetId() uint64 }).GetId()
	t, _, err := a.s.lookUp(a.ctx, a.readOptions(), id)
	if err != nil {
		return err
	}
	return a.maySubmit(&taskraftv1.TaskSpec{Queue: cmp.Or(to, t.Queue), Kind: t.Kind})
}

// changedByFilter is the same for all tasks that match. Without a kind in the filter, any of them may be
// a command.
func changedByFilter(a *asking) error {
	if err := ofFilter(a); err != nil {
		return err
	}
	to := a.message.(changing).GetChanges().GetQueue()
	if to == "" {
		return nil
	}
	kind := new(violations).filter(a.message.(interface{ GetFilter() string }).GetFilter()).GetKind()
	err := a.maySubmit(&taskraftv1.TaskSpec{Queue: to, Kind: cmp.Or(kind, fsm.KindCommand)})
	if kind == "" {
		return auth.WithAdvice(err, "without a kind in the filter (--kind), this could move commands")
	}
	return err
}

// ofSweep lets in whoever could have started a bulk operation with its filter.
func ofSweep(a *asking) error {
	if a.call.Caller().May(rights.Operate, auth.AllQueues) {
		return everywhere(a)
	}
	var sweep *fsm.Sweep
	id := a.message.(*taskraftv1.GetSweepRequest).GetId()
	if err := a.read(func(m *fsm.Machine) { sweep = m.Sweep(id) }); err != nil {
		return err
	}
	if sweep != nil && sweep.What.GetQueue() != "" && a.call.Caller().May(rights.Operate, sweep.What.GetQueue()) {
		return a.call.Want(a.role, sweep.What.GetQueue())
	}
	return everywhere(a)
}
