package fsm

import (
	"iter"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// This file determines which archived records the retry of an archived task needs. The leader
// collects those records, and the state machine checks that none is missing.

// RecordsForRetry yields the ids of the tasks whose records a retry of t may use. With each id it
// yields whether the retry requires that record. An id may be yielded more than once.
//
// It starts with t's child tasks, and the tasks whose results t can read. If such a task has failed
// and is in the map archived, it continues recursively with that task. The loop body may add the
// task that was just yielded to archived.
func RecordsForRetry(t *Task, redo Redo, atOnce bool, archived map[uint64]*Task) iter.Seq2[uint64, bool] {
	return func(yield func(uint64, bool) bool) {
		w := retryWalk{archived: archived, visitedTaskIDs: map[uint64]bool{t.ID: true}, yield: yield}
		w.walkDependencies(t, redo, true, !atOnce)
	}
}

// retryWalk is the state of RecordsForRetry. Its methods report whether the walk continues.
type retryWalk struct {
	archived       map[uint64]*Task
	visitedTaskIDs map[uint64]bool
	yield          func(id uint64, needed bool) bool
}

func (w *retryWalk) walkDependencies(t *Task, redo Redo, resumed, needsInputs bool) bool {
	needed, handled := childTasksRelevantToRetry(t, redo)
	for _, id := range needed {
		if !w.yield(id, resumed) || !w.walkIfArchivedFailure(id, resumed) {
			return false
		}
	}
	for id := range t.Inputs(0) {
		if !w.yield(id, needsInputs) || !w.walkIfArchivedFailure(id, false) {
			return false
		}
	}
	for _, id := range handled {
		if !w.yield(id, false) || !w.walkIfArchivedFailure(id, false) {
			return false
		}
	}
	return true
}

func (w *retryWalk) walkIfArchivedFailure(id uint64, resumed bool) bool {
	t := w.archived[id]
	if t == nil || t.State == Succeeded || w.visitedTaskIDs[id] {
		return true
	}
	w.visitedTaskIDs[id] = true
	return w.walkDependencies(t, Redo{}, resumed, false)
}

// childTasksRelevantToRetry returns the child tasks whose records matter for a retry of t.
// needed lists the children that the retry would wait for, run again or read a result
// from. handled lists the other failed children, which only a later retry from an earlier step can
// run again.
func childTasksRelevantToRetry(t *Task, redo Redo) (needed, handled []uint64) {
	s := t.Steps()
	if redo.IsSet() {
		draft := *t
		s = draft.ReplaceSteps(redo.Kept(s))
	}
	unhandled := new(unhandledChildFailureCache).lookup(s)
	for i := range s.Done {
		switch d := &s.Done[i]; {
		case d.Task == 0:
		case d.Omitted || unhandled[d.Task]:
			needed = append(needed, d.Task)
		case d.Error != "":
			handled = append(handled, d.Task)
		}
	}
	for _, w := range s.Calls {
		needed = append(needed, w.Task)
	}
	return needed, handled
}

// WithoutDiscarded returns a copy of a failed task without its references to the blobs that a retry
// discards. Those blobs may no longer exist, so the retry must not require them. They are the blobs
// of the task's result, of a payload that c replaces, and of the steps that will run again.
func WithoutDiscarded(old *Task, redo Redo, c *fsmpb.Change) *Task {
	t := *old
	if len(t.OwnedBlobs()) == 0 {
		return &t
	}
	replaced := func(ref string) bool { return c != nil && c.Payload != nil && ref != c.PayloadBlob }
	payload := t.Blobs().GetPayload()
	if replaced(payload) {
		payload = ""
	}
	t.EditExtras().Blobs = record.NewBlobs(payload, "", t.Blobs().GetAttachments())
	s := t.Steps()
	if len(s.OwnedBlobs()) == 0 {
		return &t
	}
	kept, _ := redo.Kept(s)
	used := make(map[string]bool)
	for _, d := range kept {
		used[d.Blob] = used[d.Blob] || d.Kind != StepRestart || !replaced(d.Blob)
	}
	done := slices.Clone(s.Done)
	for i := range done {
		if !used[done[i].Blob] {
			done[i].Blob = ""
		}
	}
	t.ReplaceSteps(done, slices.Collect(s.Open()))
	return &t
}
