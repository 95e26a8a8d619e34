package dashboard

import (
	"net/http"

	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// viewer is the user who requests a page.
type viewer struct {
	caller *auth.Caller
	Out    bool // the viewer has a login, and so can log out
}

// requestViewer returns the viewer of a request.
func requestViewer(r *http.Request) viewer { return viewer{caller: auth.FromContext(r.Context())} }

// Who returns the name that a page shows for the viewer, or "" for an anonymous viewer.
func (v viewer) Who() string {
	switch {
	case v.caller == nil || v.caller.IsAnonymous():
		return ""
	case v.caller.Token == nil:
		return "cluster key"
	}
	return v.caller.Token.Name
}

// May reports whether the viewer has a role in a queue. The queue "*" means all queues, and ""
// means at least one. Templates use May to hide buttons whose actions would be rejected.
func (v viewer) May(role, queue string) bool {
	return v.caller != nil && v.caller.May(rights.Role(role), queue)
}

// taskRows is the input of the template for a table of tasks. If Choose is set, the tasks that the
// viewer may change have checkboxes.
type taskRows struct {
	viewer
	Tasks  []*taskraftv1.Task
	Choose bool
}

func newTaskRows(v *pageView, tasks []*taskraftv1.Task, choose bool) taskRows {
	canOperate := len(tasks) == 0 && v.May("operate", auth.AnyQueue)
	for _, t := range tasks {
		canOperate = canOperate || v.May("operate", t.GetSpec().GetQueue())
	}
	return taskRows{v.viewer, tasks, choose && canOperate}
}

// errorRows is the input of the template for a table of errors. Back is the page that a retry
// returns to.
type errorRows struct {
	*errorList
	Back string
}

func newErrorRows(v *pageView, l *errorList) errorRows { return errorRows{l, v.Path} }
