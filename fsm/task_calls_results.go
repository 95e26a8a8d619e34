package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// A workflow's history stores the results of its child tasks, so that a replay sees the same
// results as the first run (S53). Two kinds of results exist only in the child's record, and their
// steps are marked as Omitted:
//   - Small results that were not copied because the history exceeded maxCopiedResultBytes.
//   - Large results from before feature level 6.
//
// From feature level 6 on, such a child cannot be deleted while its caller is unfinished. Once such
// a child's record has left the state, its caller can be retried only together with the archived
// record (see task_reload.go).

// isChildResultNeeded reports whether the finished task t is a child task whose result an
// unfinished task still reads. class specifies which retention rules currently apply to t.
func isChildResultNeeded(class recordClass, t *Task) bool {
	return class == pinnedRecord && t.State == Succeeded && t.IsChild() && !base.Mutated("S53b")
}

// updateNeededChildResultCount updates the queue's count of child tasks whose results an unfinished
// workflow still reads. If t is such a task, it is added to the count if sign is 1, and subtracted
// if sign is -1.
func (q *queueState) updateNeededChildResultCount(class recordClass, t *Task, sign int64) {
	if isChildResultNeeded(class, t) {
		q.neededChildResults += sign
	}
}

// isMissingChildResult reports whether a retry of t would replay a child's result that no longer
// exists.
func (m *Machine) isMissingChildResult(t *Task, redo Redo) bool {
	return m.ChildWithMissingResult(t, redo) != 0
}

// ChildWithMissingResult returns the ID of a child task whose result a retry of t would replay, and
// whose record is not in the state. It returns 0 if there is none.
func (m *Machine) ChildWithMissingResult(t *Task, redo Redo) uint64 {
	s := t.Steps()
	if len(s.NeededChildren()) == 0 || !m.atLevel(feature.OwnedResults) {
		return 0
	}
	kept, _ := redo.Kept(s)
	for _, d := range kept {
		if d.Omitted && d.Error == "" && m.tasks.Head(d.Task) == nil {
			return d.Task
		}
	}
	return 0
}
