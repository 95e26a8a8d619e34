package rpc

import (
	"context"
	"slices"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxChangedIDs limits the ids of one ChangeTasks call.
const maxChangedIDs = 1000

// ChangeTasks applies one action to many tasks with a single command. It leaves every task that
// needs more than that command, and every rejection, to the action's own call.
func (s *Server) ChangeTasks(ctx context.Context, req *taskraftv1.ChangeTasksRequest) (*taskraftv1.ChangeTasksResponse, error) {
	var v violations
	cmd := newCommand(ctx, &v, req.GetCall())
	ids := slices.Clone(req.GetIds())
	s.parseChangeOfMany(ctx, &v, req, cmd, ids)
	if err := v.err(); err != nil {
		return nil, err
	}
	if !s.hasFeatureLevel(ctx, feature.GroupedChanges) {
		return nil, featureLevelError(feature.GroupedChanges, "a change to many tasks by id")
	}
	if _, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Linearizable}, func(*fsm.Machine) {}); err != nil {
		return nil, s.toStatus(err)
	}
	// A skipped task keeps its place in the command, as the id 0. A repeated call may skip other tasks,
	// and the stored outcomes of the first call must still line up with the request (S3).
	allowed := newRowFilter(ctx, rights.Operate)
	for i, id := range ids {
		if t := s.localTask(ctx, id); t == nil || !allowed.allowsQueue(t.Queue) || needsOwnCall(req.GetAction(), t) {
			ids[i] = 0
		}
	}
	res, pos, err := s.node.Propose(ctx, cmd)
	if err != nil {
		return nil, s.toStatus(err)
	}
	if res.Outcome != fsm.Accepted {
		return nil, outcomeError(res.Outcome, nil)
	}
	resp := &taskraftv1.ChangeTasksResponse{Tasks: s.listChanged(ctx, req, res.Outcomes), Position: s.position(pos), Warnings: v.warnings}
	if cmd.GetRetry() != nil {
		warnings, err := s.retryArchivedDependents(ctx, req.Dependents)
		if err != nil {
			return nil, err
		}
		resp.Warnings = append(resp.Warnings, warnings...)
	}
	return resp, nil
}

// parseChangeOfMany validates a request, and makes cmd its command for ids. The command shares that slice.
func (s *Server) parseChangeOfMany(ctx context.Context, v *violations, req *taskraftv1.ChangeTasksRequest, cmd *fsmpb.Command, ids []uint64) {
	if len(ids) == 0 || len(ids) > maxChangedIDs {
		v.add("ids", "got %d, want 1 to %d", len(ids), maxChangedIDs)
	}
	v.text("reason", req.GetReason(), maxReasonBytes)
	switch req.GetAction() {
	case taskraftv1.TaskAction_ACTION_CANCEL:
		cmd.Kind = &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: ids, Reason: req.GetReason()}}
	case taskraftv1.TaskAction_ACTION_KILL:
		cmd.Kind = &fsmpb.Command_Kill{Kill: &fsmpb.Kill{Tasks: ids, Reason: req.GetReason()}}
	case taskraftv1.TaskAction_ACTION_RETRY:
		retry := &fsmpb.Retry{Tasks: ids, Change: s.parseChanges(v, req.GetChanges()), Dependents: s.retriesDependents(ctx, req.Dependents)}
		cmd.Kind = &fsmpb.Command_Retry{Retry: retry}
	case taskraftv1.TaskAction_ACTION_UPDATE:
		cmd.Kind = &fsmpb.Command_Update{Update: &fsmpb.Update{Tasks: ids, Change: s.parseUpdateChanges(v, req.GetChanges())}}
	case taskraftv1.TaskAction_ACTION_DELETE:
		// Retention may archive a task before the command is applied.
		cmd.Kind = &fsmpb.Command_Delete{Delete: &fsmpb.Delete{Tasks: ids, SkipRemoved: true}}
	default:
		v.add("action", "want ACTION_CANCEL, ACTION_KILL, ACTION_RETRY, ACTION_UPDATE or ACTION_DELETE")
	}
	if req.GetChanges() != nil && cmd.GetRetry() == nil && cmd.GetUpdate() == nil {
		v.add("changes", "allowed only for an update or a retry")
	}
}

// needsOwnCall reports whether an action on t may have to look for related tasks, also in the archive.
// An unfinished task could still call child tasks before the command is applied.
func needsOwnCall(action taskraftv1.TaskAction, t *fsm.Task) bool {
	if action != taskraftv1.TaskAction_ACTION_RETRY && action != taskraftv1.TaskAction_ACTION_DELETE {
		return false
	}
	steps := t.Steps()
	isWorkflow := steps.Round > 0 || len(steps.Done) > 0 || len(steps.Calls) > 0
	return isWorkflow || t.IsChild() || !t.State.Terminal()
}

// listChanged returns the records of the requested tasks whose outcome is fsm.Accepted.
func (s *Server) listChanged(ctx context.Context, req *taskraftv1.ChangeTasksRequest, outcomes []fsm.Outcome) (tasks []*taskraftv1.Task) {
	var budget pageBudget
	hasRoom := req.GetAction() != taskraftv1.TaskAction_ACTION_DELETE
	for i, id := range req.GetIds() {
		if outcomes[i] != fsm.Accepted {
			continue
		}
		var t *taskraftv1.Task
		if hasRoom {
			t = s.changedTask(ctx, id)
			hasRoom = budget.add(t)
		}
		if !hasRoom {
			t = &taskraftv1.Task{Id: id}
		}
		tasks = append(tasks, t)
	}
	return tasks
}
