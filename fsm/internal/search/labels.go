package search

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// Terms returns labels in the form in which the index stores them.
func Terms(labels []record.Label) [][]byte {
	terms := make([][]byte, len(labels))
	for i, label := range labels {
		terms[i] = label.Append(nil)
	}
	return terms
}

// AddLabels indexes the labels of a task, unless they are already indexed. That happens for a task
// of a committed batch, which is indexed before its record is created (see AddStaged). The index
// stores only hashes of labels, so it calls getTerms to get the encoded labels of other tasks.
func (x *Index) AddLabels(id uint64, labels []record.Label, getTerms index.TermsFunc) {
	if len(labels) == 0 || x.labels.Has(id) {
		return
	}
	for _, label := range labels {
		x.termBuffer = label.Append(x.termBuffer[:0])
		x.labels.Add(id, x.termBuffer, getTerms)
	}
}

// ChangeLabels updates the label index when t replaces old. getTerms must already return the labels
// of t.
func (x *Index) ChangeLabels(old, t *record.Task, getTerms index.TermsFunc) {
	if !slices.Equal(old.Labels(), t.Labels()) {
		x.labels.Update(t.ID, Terms(old.Labels()), getTerms)
	}
}

// RemoveLabels removes the labels of a task, if it has any, from the index.
func (x *Index) RemoveLabels(id uint64) {
	if x.labels.Has(id) {
		x.labels.Remove(id)
	}
}
