package dashboard

import (
	"net/http"

	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// viewer is who looks at a page.
type viewer struct {
	caller *auth.Caller
	Out    bool // there is a session to log out of
}

// requestViewer returns who asks for a page.
func requestViewer(r *http.Request) viewer { return viewer{caller: auth.FromContext(r.Context())} }

// Who is how the page calls the viewer; "" where nobody has to say who he is.
func (v viewer) Who() string {
	switch {
	case v.caller == nil || v.caller.IsAnonymous():
		return ""
	case v.caller.Token == nil:
		return "cluster key"
	}
	return v.caller.Token.Name
}

// May reports whether the viewer has a role in a queue; in "*" it is all queues, in "" any. A page
// shows no button that would be refused.
func (v viewer) May(role, queue string) bool {
	return v.caller != nil && v.caller.May(rights.Role(role), queue)
}

// taskRows are tasks for a table, with boxes to choose those that the viewer may change, or without.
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

// errorRows are errors for a table, on a page to which a retry returns.
type errorRows struct {
	*errorList
	Back string
}

func newErrorRows(v *pageView, l *errorList) errorRows { return errorRows{l, v.Path} }
