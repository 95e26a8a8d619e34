package rpc

import (
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxHiddenRows limits how many rows a list request skips because the caller may not see them. At
// the limit, the page is returned even though it is not full.
const maxHiddenRows = 10 * maxPageSize

// authorizeListTasks is authorizeList for a request with a filter expression. Filtering by error
// group or by text reveals the contents of tasks, so it requires the read role.
func authorizeListTasks(a *accessRequest) error {
	var v violations
	f := v.parseFilter(a.message.(interface{ GetFilter() string }).GetFilter())
	if err := v.err(); err != nil {
		return err
	}
	return a.call.Want(roleForFilter(f), f.GetQueue()) // an empty queue name means any queue
}

// authorizePreview is authorizeListTasks for a preview. The preview of a move reveals how much room the
// destination has, so it requires the role to submit there.
func authorizePreview(a *accessRequest) error {
	if err := authorizeListTasks(a); err != nil {
		return err
	}
	if to := a.message.(changeRequest).GetChanges().GetQueue(); to != "" {
		return a.checkSubmit(&taskraftv1.TaskSpec{Queue: to})
	}
	return nil
}

// authorizeSearchOutput is authorizeList for a search in the output of the tasks that match a
// filter.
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
