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

// AddLabels indexes the labels of a task, unless that was done while it was staged. The index keeps only hashes of
// labels, so it calls termsOf to get the Terms of other tasks.
func (c *Index) AddLabels(id uint64, labels []record.Label, termsOf index.TermsOf) {
	if len(labels) == 0 || c.labels.Has(id) {
		return
	}
	for _, label := range labels {
		c.term = label.Append(c.term[:0])
		c.labels.Add(id, c.term, termsOf)
	}
}

// ChangeLabels follows the replacement of old with t. termsOf must already return the labels of t.
func (c *Index) ChangeLabels(old, t *record.Task, termsOf index.TermsOf) {
	if !slices.Equal(old.Labels(), t.Labels()) {
		c.labels.Change(t.ID, Terms(old.Labels()), termsOf)
	}
}

// RemoveLabels removes the labels of a task from the index.
func (c *Index) RemoveLabels(t *record.Task) {
	if len(t.Labels()) > 0 {
		c.labels.Remove(t.ID)
	}
}
