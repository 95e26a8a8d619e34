package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// A history owns the results of its child tasks, so that a replay sees what the first run saw (S53). There are two
// exceptions, whose steps are Omitted: small results that a history beyond maxCopiedResultBytes has not copied, and large results
// from before level 6. From level 6 on, such a child cannot be deleted while its caller is unfinished, and a caller that
// has lost one cannot be retried.

// isReadByCaller reports whether a finished task of this class is a child whose result an unfinished task reads.
func isReadByCaller(class recordClass, t *Task) bool {
	return class == neededRecord && t.State == Succeeded && t.IsChild() && !base.Mutated("S53b")
}

// countReadByCaller adds a finished task to the queue's count of such children, or removes it.
func (q *queueState) countReadByCaller(class recordClass, t *Task, sign int64) {
	if isReadByCaller(class, t) {
		q.readByCallers += sign
	}
}

// isMissingChildResult reports whether a retry of t, from a step or with all of them, would replay a result that is gone.
func (m *Machine) isMissingChildResult(t *Task, from string) bool {
	s := t.Steps()
	if len(s.NeededChildren()) == 0 || !m.atLevel(feature.OwnedResults) {
		return false
	}
	kept := s.Done
	if from != "" {
		kept, _ = s.Before(from)
	}
	return slices.ContainsFunc(kept, func(d Step) bool {
		return d.Omitted && d.Error == "" && m.tasks.Head(d.Task) == nil
	})
}
