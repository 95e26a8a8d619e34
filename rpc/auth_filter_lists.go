package rpc

import (
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxHiddenRows is how many rows of others a page leaves out before it ends early.
const maxHiddenRows = 10 * maxPageSize

// authorizeListTasks is listed for a filter in words. To search by an error or a text is to read it.
func authorizeListTasks(a *accessRequest) error {
	var v violations
	f := v.parseFilter(a.message.(*taskraftv1.ListTasksRequest).GetFilter())
	if err := v.err(); err != nil {
		return err
	}
	return a.call.Want(roleForFilter(f), f.GetQueue()) // without one: auth.AnyQueue
}

// authorizeSearchOutput is listed for a search in the output of the tasks that match a filter.
func authorizeSearchOutput(a *accessRequest) error {
	var v violations
	f := v.parseFilter(a.message.(*taskraftv1.SearchOutputRequest).GetFilter())
	if err := v.err(); err != nil {
		return err
	}
	return a.call.Want(a.role, f.GetQueue())
}

func roleForFilter(f *taskFilter) rights.Role {
	if f.GetGroup() != 0 || f.text != nil {
		return rights.Read
	}
	return rights.Watch
}
