package rpc

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/internal/input/tasklimit"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const maxRevisionBytes = 64

// parseScheduleOwner validates the fields of a request that say who owns its schedule, and copies
// them to set.
func (s *Server) parseScheduleOwner(v *violations, req *taskraftv1.CreateScheduleRequest, set *fsmpb.SetSchedule) {
	set.App, set.Revision = req.GetApp(), req.GetRevision()
	if isNamedApp(set.App) {
		v.checkAppName(set.App)
	}
	if set.App != "" || set.Revision != "" {
		v.checkRevision("revision", set.Revision)
	}
	if req.GetKeepOwner() && set.Revision != "" {
		v.add("keep_owner", "cannot be combined with app or revision")
	}
	if !s.isBelowLevel(v, feature.CodeOwners) {
		set.KeepOwner = req.GetKeepOwner()
	} else if set.App == "" {
		set.Revision = ""
	}
}

func isNamedApp(app string) bool { return app != "" && app != fsm.CodeOwner }

// checkScheduleOwnerLevel rejects an owner that the cluster's feature level cannot record.
func (s *Server) checkScheduleOwnerLevel(ctx context.Context, app string) error {
	if app == fsm.CodeOwner && !s.hasFeatureLevel(ctx, feature.CodeOwners) {
		return featureLevelError(feature.CodeOwners, "a schedule that belongs to workers without an application")
	}
	return nil
}

// isWorkerDeclaration reports whether a request comes from a worker that declares a schedule of a queue
// in which it works. Such a worker may learn whether the schedule exists, even if it may not store it.
func isWorkerDeclaration(call *auth.Call, req *taskraftv1.CreateScheduleRequest) bool {
	return req.GetApp() != "" && !req.GetReplace() && call.Caller().May(rights.Work, queueOrDefault(req.GetSpec().GetTask().GetQueue()))
}

// findAppliedSchedule answers the declaration of a worker that may not store its schedule. If somebody
// else has stored the schedule, the worker can start. Otherwise it gets the rejection denied.
func (s *Server) findAppliedSchedule(ctx context.Context, set *fsmpb.SetSchedule, denied error) (*taskraftv1.CreateScheduleResponse, error) {
	var stored *fsm.Schedule
	pos, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Linearizable}, func(m *fsm.Machine) {
		stored = m.Schedule(m.StoredScheduleName(set))
	})
	switch {
	case err != nil:
		return nil, s.toStatus(err)
	case stored == nil || scheduleQueue(stored) != set.GetTask().GetQueue():
		return nil, denied
	}
	resp := &taskraftv1.CreateScheduleResponse{Schedule: s.toAPIScheduleWithOwner(stored, defaultNextTimes), Existing: true, Position: s.position(pos)}
	if stored.Revision != set.GetRevision() && !stored.HasDefinition(set) {
		resp.Warnings = []string{fmt.Sprintf("schedule %s differs from its declaration, and this worker's token may not change it: "+
			"apply the schedules in your deployment", stored.Name)}
	}
	return resp, nil
}

// CheckDeclarations reports which of a worker's schedules are stored as declared. It saves each
// worker of a deployment a log entry for each unchanged schedule.
func (s *Server) CheckDeclarations(ctx context.Context, req *taskraftv1.CheckDeclarationsRequest) (*taskraftv1.CheckDeclarationsResponse, error) {
	var v violations
	app := cmp.Or(req.GetApp(), fsm.CodeOwner)
	if isNamedApp(app) {
		v.checkAppName(app)
	}
	v.checkDeclarationList("schedules", req.GetSchedules())
	if err := v.err(); err != nil {
		return nil, err
	}
	resp, visible := new(taskraftv1.CheckDeclarationsResponse), newRowFilter(ctx, rights.Work)
	pos, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Linearizable}, func(m *fsm.Machine) {
		for _, d := range req.GetSchedules() {
			set := &fsmpb.SetSchedule{
				Schedule: d.GetName(), App: app, Revision: d.GetRevision(),
				Task: &fsmpb.TaskSpec{Queue: queueOrDefault(d.GetQueue()), Kind: d.GetKind()},
			}
			if stored := m.StoredAsDeclared(set); stored != nil && visible.allowsQueue(set.Task.Queue) {
				resp.Stored = append(resp.Stored, &taskraftv1.StoredDeclaration{Name: d.GetName(), StoredName: stored.Name, Cron: stored.Cron})
			}
		}
	})
	if err != nil {
		return nil, s.toStatus(err)
	}
	resp.Position = s.position(pos)
	return resp, nil
}

// checkDeclarations validates a worker's application, and the revisions of the schedules that the
// worker declares by name.
func (v *violations) checkDeclarations(app string, revisions map[string]string) {
	switch {
	case app == "" && len(revisions) > 0:
		v.add("schedules", "not allowed without app")
	case len(revisions) > fsm.MaxSchedules:
		v.add("schedules", "got %d, want at most %d", len(revisions), fsm.MaxSchedules)
	case app != "":
		v.checkAppName(app)
		for _, name := range slices.Sorted(maps.Keys(revisions)) {
			v.checkScheduleName("schedules", name)
			v.checkRevision("schedules", revisions[name])
		}
	}
}

// parseDeclarations validates the schedules that a worker of an application declares, and returns them
// as leader.Hello.Declarations.
func (v *violations) parseDeclarations(app string, in *taskraftv1.Declarations) map[string]string {
	if in == nil {
		return nil
	}
	v.checkDeclarationList("declarations", in.GetSchedules())
	if v.err() != nil {
		return nil
	}
	revisions := make(map[string]string, len(in.GetSchedules()))
	for _, d := range in.GetSchedules() {
		revisions[fsm.DeclarationKey(cmp.Or(app, fsm.CodeOwner), d.GetName(), d.GetQueue(), d.GetKind())] = d.GetRevision()
	}
	return revisions
}

func (v *violations) checkDeclarationList(field string, all []*taskraftv1.Declaration) {
	if len(all) > fsm.MaxSchedules {
		v.add(field, "got %d, want at most %d", len(all), fsm.MaxSchedules)
		return
	}
	name, queue, kind, revision := field+".name", field+".queue", field+".kind", field+".revision"
	for _, d := range all {
		v.checkScheduleName(name, d.GetName())
		v.checkQueueName(queue, queueOrDefault(d.GetQueue()))
		v.text(kind, d.GetKind(), tasklimit.MaxKind)
		v.checkRevision(revision, d.GetRevision())
	}
}

// revisionsByName converts the keys of a session's declarations to the names of their schedules.
func revisionsByName(declared map[string]string) map[string]string {
	if len(declared) == 0 {
		return nil
	}
	revisions := make(map[string]string, len(declared))
	for _, key := range slices.Sorted(maps.Keys(declared)) {
		name := key
		if _, rest, isQualified := strings.Cut(key, "/"); isQualified {
			name, _, _ = strings.Cut(rest, "/")
		}
		revisions[name] = declared[key]
	}
	return revisions
}

// checkAppName validates the name of an application, which has the syntax of a schedule's name.
func (v *violations) checkAppName(app string) { v.checkScheduleName("app", app) }

func (v *violations) checkRevision(field, revision string) {
	if revision == "" {
		v.add(field, "missing: with app, each schedule needs a revision")
	}
	v.text(field, revision, maxRevisionBytes)
}
