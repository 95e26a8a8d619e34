package rpc

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const maxAffectedGroups = 1000

// preview adds up the effects of an action on tasks.
type preview struct {
	action       fsm.SweepAction
	compensates  bool            // the action makes open sagas compensate
	scope        stateview.Scope // the tasks that the caller may select
	visible      stateview.Scope // the related tasks whose queues the caller may learn
	featureLevel uint16

	selectedIDs     []uint64 // the selected tasks that the action changes
	dependentIDs    []uint64 // the dependents that a retry brings back
	countByGroup    map[affectedGroup]uint64
	skippedByReason map[string]uint64
	scheduled       fsm.ScheduledCounts
	lastFinishedAt  int64

	response *taskraftv1.PreviewTasksResponse
}

// affectedGroup is the key of an AffectedTasks.
type affectedGroup struct {
	queue    string
	state    fsm.State
	relation fsm.Relation
}

// newPreview returns the empty preview of an operation. role is the role that its filter requires.
func newPreview(ctx context.Context, operation *fsmpb.Sweep, role rights.Role) *preview {
	return &preview{
		action: fsm.SweepAction(operation.GetAction()), compensates: fsm.SweepAction(operation.GetAction()) == fsm.SweepCancel && !operation.GetKill(),
		scope: newRowFilter(ctx, role).scope(), visible: newRowFilter(ctx, rights.Watch).scope(),
		countByGroup: make(map[affectedGroup]uint64), skippedByReason: make(map[string]uint64),
		response: new(taskraftv1.PreviewTasksResponse),
	}
}

func (p *preview) addEffect(e fsm.Effect) {
	// The call retries a workflow itself if it needs results from the archive.
	needsArchive := e.Outcome == fsm.ResultGone && p.featureLevel >= feature.ReloadedChildren
	switch {
	case e.Outcome != fsm.Accepted && !needsArchive:
		p.skip(e.Outcome)
	case e.Task == nil:
		p.countGroup(affectedGroup{queue: e.Queue, relation: e.Relation}, p.visible.Queue(e.Queue))
	default:
		p.addTask(e.Task.ID, e.Task.FinishedAt, e.Relation)
		p.countGroup(affectedGroup{e.Queue, e.Task.State, e.Relation}, p.visible.Task(e.Task))
		if p.compensates && e.Relation <= fsm.Child && isInSaga(e.Task) {
			p.response.Sagas++
		}
		if e.Relation == fsm.Matched && e.Task.State == fsm.Scheduled {
			p.scheduled[e.Task.ScheduledFor()]++
		}
	}
}

func (p *preview) addArchived(t archivedMatch, relation fsm.Relation) {
	p.addTask(t.id, t.finishedAt, relation)
	p.countGroup(affectedGroup{t.queue, t.state, relation}, p.visible.Queue(t.queue))
}

func (p *preview) addTask(id uint64, finishedAt int64, relation fsm.Relation) {
	switch {
	case relation == fsm.Matched:
		p.selectedIDs = append(p.selectedIDs, id)
		p.lastFinishedAt = max(p.lastFinishedAt, finishedAt)
	case p.action == fsm.SweepRetry:
		p.dependentIDs = append(p.dependentIDs, id)
	}
}

func (p *preview) countGroup(g affectedGroup, isVisible bool) {
	if !isVisible {
		g = affectedGroup{relation: g.relation}
	}
	p.countByGroup[g]++
}

// skipReasons explain the outcomes of skipped tasks, as sentences about one task.
var skipReasons = map[fsm.Outcome]string{
	fsm.Duplicate:       "it has been stopped already",
	fsm.AlreadyTerminal: "it has finished",
	fsm.Forgotten:       "its record is gone",
	fsm.NotTerminal:     "it is neither dead nor cancelled",
	fsm.NotChangeable:   "it has started, waits in a workflow's step, or cannot take the change",
	fsm.NeverRuns:       "it would expire before its new start",
	fsm.Conflict:        "it would pass an earlier task of its key in an ordered queue",
	fsm.QueueFull:       "its queue is full",
	fsm.UniqueKeyTaken:  "another task has its unique key",
	fsm.Outdated:        "it has expired, or a later task has had its unique key",
	fsm.Abandoned:       "its workflow has continued without it",
	fsm.ParentFailed:    "a task that it depends on has failed",
	fsm.ResultGone:      "the result of one of its child tasks is gone",
	fsm.UntrustedSteps:  "permissions keep its steps out of that queue",
	fsm.UntrustedSignal: "permissions keep its signals out of that queue",
}

func (p *preview) skip(o fsm.Outcome) {
	text := skipReasons[o]
	switch {
	case o == fsm.NotWaiting && p.action == fsm.SweepUpdate:
		text = "it is due, but waits for other tasks"
	case o == fsm.NotWaiting:
		text = "it is running, and can only be cancelled"
	}
	p.skippedByReason[cmp.Or(text, o.String())]++
}

// finish sorts p.selectedIDs, and returns the response with all counts.
func (p *preview) finish() *taskraftv1.PreviewTasksResponse {
	slices.Sort(p.selectedIDs)
	out := p.response
	out.Count = uint64(len(p.selectedIDs))
	out.ScheduledFor = toAPIScheduledCounts(p.scheduled)
	out.LastFinishTime = toTimestamp(p.lastFinishedAt)
	groups := slices.SortedFunc(maps.Keys(p.countByGroup), func(a, b affectedGroup) int {
		return cmp.Or(cmp.Compare(p.countByGroup[b], p.countByGroup[a]), cmp.Compare(a.relation, b.relation), cmp.Compare(a.queue, b.queue), cmp.Compare(a.state, b.state))
	})
	for _, g := range groups[:min(len(groups), maxAffectedGroups)] {
		out.Affected = append(out.Affected, &taskraftv1.AffectedTasks{
			Queue: g.queue, State: taskraftv1.TaskState(g.state), Count: p.countByGroup[g],
			Relation: taskraftv1.TaskRelation_RELATION_SELECTED + taskraftv1.TaskRelation(g.relation),
		})
	}
	for _, reason := range slices.Sorted(maps.Keys(p.skippedByReason)) {
		canForce := reason == skipReasons[fsm.Abandoned] || reason == skipReasons[fsm.ParentFailed]
		out.Skipped = append(out.Skipped, &taskraftv1.SkippedTasks{Reason: reason, Count: p.skippedByReason[reason], CanForce: canForce})
	}
	return out
}
