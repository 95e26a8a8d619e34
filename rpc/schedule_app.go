package rpc

import (
	"maps"
	"slices"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	maxDeclaredSchedules = 1000 // in one worker
	maxRevisionBytes     = 64
)

// checkScheduleApp validates the application and the revision with which a request declares a
// schedule.
func (v *violations) checkScheduleApp(req *taskraftv1.CreateScheduleRequest) {
	if req.GetApp() == "" {
		if req.GetRevision() != "" {
			v.add("revision", "not allowed without app")
		}
		return
	}
	v.checkAppName(req.GetApp())
	v.checkRevision("revision", req.GetRevision())
}

// checkDeclarations validates a worker's application, and the revisions of the schedules that the
// worker declares.
func (v *violations) checkDeclarations(app string, revisions map[string]string) {
	switch {
	case app == "" && len(revisions) > 0:
		v.add("schedules", "not allowed without app")
	case len(revisions) > maxDeclaredSchedules:
		v.add("schedules", "got %d, want at most %d", len(revisions), maxDeclaredSchedules)
	case app != "":
		v.checkAppName(app)
		for _, name := range slices.Sorted(maps.Keys(revisions)) {
			v.checkScheduleName("schedules", name)
			v.checkRevision("schedules", revisions[name])
		}
	}
}

// checkAppName validates the name of an application, which has the syntax of a schedule's name.
func (v *violations) checkAppName(app string) { v.checkScheduleName("app", app) }

func (v *violations) checkRevision(field, revision string) {
	if revision == "" {
		v.add(field, "missing: with app, each schedule needs a revision")
	}
	v.text(field, revision, maxRevisionBytes)
}
