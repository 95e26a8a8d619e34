package fsm

import (
	"fmt"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// loadTask loads a task record.
func (l *snapshotLoader) loadTask(r *fsmpb.TaskRecord) error {
	if err := checkTaskEnums(r); err != nil {
		return err
	}
	switch q := l.m.cachedQueue(r.Queue); {
	case r.Next && l.lastTask.IsAsSubmitted():
		l.lastTask = record.NextFromProto(l.lastTask, r)
	case r.Next || q == nil:
		return base.ErrInconsistent
	default:
		l.lastTask = taskFromProto(r, q)
	}
	if l.v2 != nil {
		return l.v2.add(l, l.lastTask)
	}
	return l.addTask(l.lastTask)
}

// addTask adds a task, whose id must be greater than that of every task added before.
func (l *snapshotLoader) addTask(t *Task) error {
	if l.fullWriter != nil {
		l.fullWriter.writeTask(t)
		return nil
	}
	if !l.validateNextTask(t) {
		return base.ErrInconsistent
	}
	if base.Mutated("M3") && t.State == Ready && t.ID == l.m.lastTaskID {
		return nil
	}
	l.m.updateTaskHashSum(nil, t)
	l.m.tasks.Set(t.ID, t)
	err := l.indexTaskNowOrLater(t)
	l.m.tasks.PackAndCompact()
	return err
}

// validateNextTask reports whether t is consistent and can follow the tasks loaded so far. It records t's
// id as the last one.
func (l *snapshotLoader) validateNextTask(t *Task) bool {
	last := l.lastID
	l.lastID = t.ID
	return last < t.ID && t.ID <= l.m.lastTaskID && l.m.cachedQueue(t.Queue) != nil &&
		l.isTaskConsistent(t) && l.isInBatchRange(t) && (t.Extras == nil || l.isBroadcastConsistent(t))
}

// indexTaskNowOrLater adds a loaded task to the indexes. A task with a fencing token is only
// remembered, and is indexed at the end of the load. If t was decoded from a block, the loader
// reuses t's memory for the next task.
func (l *snapshotLoader) indexTaskNowOrLater(t *Task) error {
	if t.Broadcast() != nil {
		l.broadcastTasks = append(l.broadcastTasks, t)
	}
	if t.IsBlocked() && len(t.Extras.After) > 0 {
		l.idsWaitingForParents = append(l.idsWaitingForParents, t.ID)
	}
	if t.Unfinished() && t.RequestID != "" {
		l.unfinishedTaskIDs.Add(t.ID)
		if t.Extras != nil && t.Extras.UniqueKey != "" {
			l.replaceableTaskIDs.Add(t.ID)
		}
	}
	if t.Fence != 0 {
		// Index the terms already now, because that is cheapest when tasks arrive in ID order.
		l.m.indexTerms(t)
		l.tasksWithAttempts = append(l.tasksWithAttempts, t)
		return nil
	}
	return l.addTaskToIndexes(t)
}

func (l *snapshotLoader) addTaskToIndexes(t *Task) error {
	if heldUniqueKey(t) != "" && l.m.TaskOfUniqueKey(l.m.UniqueKeyOf(t)) != 0 {
		return fmt.Errorf("task %d has the unique key of another one: %w", t.ID, ErrCorrupt)
	}
	l.m.reindex(l.m.cachedQueue(t.Queue), nil, t)
	return nil
}
