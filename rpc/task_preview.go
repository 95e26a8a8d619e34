package rpc

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	maxPreviewIDs    = 1000
	previewTaskCount = 20 // how many tasks the preview of a filter lists
	// previewPageSize is how many tasks a preview examines in one read of the state, which takes about a
	// millisecond.
	previewPageSize = 1024
)

// PreviewTasks reports what an action on tasks would do.
func (s *Server) PreviewTasks(ctx context.Context, req *taskraftv1.PreviewTasksRequest) (*taskraftv1.PreviewTasksResponse, error) {
	var v violations
	read := leader.ReadOptions{Level: v.parseConsistency(req.GetConsistency(), leader.Linearizable), MinIndex: req.GetMinIndex()}
	f, filter := s.parsePreview(ctx, &v, req)
	if err := v.err(); err != nil {
		return nil, err
	}
	p := newPreview(ctx, f.Operation, roleForFilter(filter))
	p.response.Warnings = v.warnings
	var err error
	if f.ByID {
		err = s.selectByID(ctx, read, p, f, req.GetIds())
	} else {
		err = s.selectByFilter(ctx, read, p, f, filter)
	}
	if err != nil {
		return nil, err
	}
	for done := false; !done; {
		_, err := s.node.Read(ctx, staleRead, func(m *fsm.Machine) {
			done = m.ContinueForecast(f, previewPageSize, p.addEffect)
		})
		if err != nil {
			return nil, s.toStatus(err)
		}
	}
	if f.Operation.GetDependents() {
		if err := s.addArchivedDependents(ctx, p); err != nil {
			return nil, s.toStatus(err)
		}
	}
	out := p.finish()
	if out.Count == 0 {
		return out, nil
	}
	out.Reversible = !f.IsIrreversible
	// An older master would reject the term of a selection.
	if !f.ByID && p.featureLevel >= feature.Selections {
		selection := newSelection(p.selectedIDs)
		out.Filter = filter.boundTo(selection)
		out.UndoFilter = undoFilter(out, filter, selection)
	}
	listed := p.selectedIDs
	if !f.ByID {
		listed = listed[max(len(listed)-previewTaskCount, 0):]
	}
	out.Tasks, err = s.listByID(ctx, listed)
	return out, err
}

var staleRead = leader.ReadOptions{Level: leader.Stale}

// parsePreview validates a request, and returns its forecast without the IDs. The filter is empty for a
// request with ids.
func (s *Server) parsePreview(ctx context.Context, v *violations, req *taskraftv1.PreviewTasksRequest) (*fsm.Forecast, *taskFilter) {
	operation := new(fsmpb.Sweep)
	parseFilter := v.parseCancelFilter
	switch req.GetAction() {
	case taskraftv1.TaskAction_ACTION_CANCEL:
	case taskraftv1.TaskAction_ACTION_KILL:
		operation.Kill = true
	case taskraftv1.TaskAction_ACTION_RETRY:
		parseFilter = v.parseRetryFilter
		operation.Action = uint32(fsm.SweepRetry)
		operation.Change = s.parseChanges(v, req.GetChanges())
		operation.Dependents = s.retriesDependents(ctx, req.Dependents)
	case taskraftv1.TaskAction_ACTION_UPDATE:
		parseFilter = v.parseUpdateFilter
		operation.Action = uint32(fsm.SweepUpdate)
		operation.Change = s.parseUpdateChanges(v, req.GetChanges())
	default:
		v.add("action", "want ACTION_CANCEL, ACTION_KILL, ACTION_RETRY or ACTION_UPDATE")
	}
	f := &fsm.Forecast{Operation: operation, ByID: len(req.GetIds()) > 0, Redo: fsm.Redo{From: req.GetFromStep()}}
	if call := tokenCallFrom(ctx); call != nil && call.Caller().Token != nil {
		f.Token = call.Caller().Token.Number
	}
	v.text("from_step", req.GetFromStep(), maxStepNameBytes)
	switch n := len(req.GetIds()); {
	case f.Redo.IsSet() && (n != 1 || req.GetAction() != taskraftv1.TaskAction_ACTION_RETRY):
		v.add("from_step", "allowed only for the retry of one task by its id")
	case n == 0:
		return f, parseFilter(req.GetFilter())
	case req.GetFilter() != "":
		v.add("filter", "cannot be combined with ids")
	case n > maxPreviewIDs:
		v.add("ids", "got %d, want at most %d", n, maxPreviewIDs)
	}
	return f, v.parseFilter("")
}

// selectByID gives the forecast those of the tasks that are in the state, and adds the others to p.
func (s *Server) selectByID(ctx context.Context, read leader.ReadOptions, p *preview, f *fsm.Forecast, ids []uint64) error {
	if err := s.beginPreview(ctx, read, p, func(*fsm.Machine) {}); err != nil {
		return err
	}
	for _, id := range slices.Compact(slices.Sorted(slices.Values(ids))) {
		r, isArchived, err := s.findTask(ctx, staleRead, id)
		switch {
		case err != nil && !isTaskMissing(err):
			return err
		case err != nil || !p.scope.Task(r.Task):
			p.skip(fsm.Forgotten)
		case !isArchived:
			f.IDs = append(f.IDs, id)
			if f.Redo.IsSet() && slices.Contains(fsm.KeptFailures(r.Task), f.Redo.From) {
				f.Redo = fsm.Redo{} // see chooseRepeatedSteps
			}
		case p.action != fsm.SweepRetry:
			p.skip(fsm.AlreadyTerminal)
		case r.State == fsm.Succeeded:
			p.skip(fsm.NotTerminal)
		default:
			p.addArchived(newArchivedMatch(r.Task), fsm.Matched)
		}
	}
	return nil
}

// selectByFilter gives the forecast the matches in the state, and adds to p the archived matches that a
// bulk retry covers.
func (s *Server) selectByFilter(ctx context.Context, read leader.ReadOptions, p *preview, f *fsm.Forecast, filter *taskFilter) error {
	start := s.node.ToStateTime(time.Now().UnixNano())
	resolved := *filter
	resolved.TaskFilter = proto.CloneOf(filter.TaskFilter)
	inState, err := s.resolveSweepFilter(ctx, &resolved, read)
	if err != nil {
		return err
	}
	if err := s.beginPreview(ctx, read, p, func(m *fsm.Machine) { f.IDs = p.scope.MatchingIDs(m, inState) }); err != nil {
		return err
	}
	if p.action != fsm.SweepRetry {
		return nil
	}
	evicted, warnings, err := s.findEvicted(ctx, filter, start)
	for _, t := range evicted {
		_, isInState := slices.BinarySearch(f.IDs, t.id)
		if p.scope.Queue(t.queue) && !isInState {
			p.addArchived(t, fsm.Matched)
		}
	}
	if p.scope.Queue(filter.GetQueue()) { // a warning names a task
		p.response.Warnings = append(p.response.Warnings, warnings...)
	}
	return err
}

// beginPreview makes the first read of a preview, which has the consistency that the caller has asked for.
func (s *Server) beginPreview(ctx context.Context, read leader.ReadOptions, p *preview, selectTasks func(*fsm.Machine)) error {
	pos, err := s.node.Read(ctx, read, func(m *fsm.Machine) {
		p.featureLevel = m.FeatureLevel()
		selectTasks(m)
	})
	if err != nil {
		return s.toStatus(err)
	}
	p.response.Position = s.position(pos)
	return nil
}

// addArchivedDependents adds to p the archived tasks that a retry brings back with their parents.
func (s *Server) addArchivedDependents(ctx context.Context, p *preview) error {
	state, err := s.readArchiveState(ctx)
	if err != nil || state.Retain == 0 || p.featureLevel < feature.ArchivedDependents {
		return err
	}
	isCounted := make(map[uint64]bool)
	slices.Sort(p.selectedIDs)
	for parents := slices.Concat(p.selectedIDs, p.dependentIDs); len(parents) > 0; {
		found, err := s.findArchivedDependents(ctx, parents)
		if err != nil {
			return err
		}
		parents = nil
		for _, t := range found {
			if _, isSelected := slices.BinarySearch(p.selectedIDs, t.id); !isSelected && !isCounted[t.id] {
				isCounted[t.id] = true
				p.addArchived(t, fsm.Dependent)
				parents = append(parents, t.id)
			}
		}
	}
	return nil
}

// undoFilter returns the filter of the retry that reverses a previewed cancellation, or "" if there is none.
// A selection that is only a range could include tasks that were cancelled earlier.
func undoFilter(preview *taskraftv1.PreviewTasksResponse, cancelled *taskFilter, s idSelection) string {
	isExact := len(s) > 1 || s[0].last-s[0].first+1 == preview.GetCount()
	if !preview.GetReversible() || !isExact {
		return ""
	}
	if queue := cancelled.GetQueue(); queue != "" { // the caller may lack roles in other queues
		return "state=CANCELLED queue=" + queue + " " + s.term()
	}
	return "state=CANCELLED " + s.term()
}

// listByID returns the tasks with these ascending ids as a list shows them, newest first.
func (s *Server) listByID(ctx context.Context, ids []uint64) ([]*taskraftv1.Task, error) {
	filter := &taskFilter{TaskFilter: new(fsmpb.TaskFilter), selection: newSelection(ids)}
	filter.selection.restrict(filter.TaskFilter)
	inState := 0
	if _, err := s.node.Read(ctx, staleRead, func(m *fsm.Machine) { inState = m.Count(filter.TaskFilter) }); err != nil {
		return nil, s.toStatus(err)
	}
	if inState == len(ids) { // spares a search of the archive
		filter.archived = new(false)
	}
	q := &taskSearch{read: staleRead, filter: filter, visible: newRowFilter(ctx, rights.Watch), size: len(ids)}
	if err := s.searchTasks(ctx, q); err != nil {
		return nil, s.toStatus(err)
	}
	return q.tasks, nil
}
