package fsm

import "slices"

// Labels are the terms of searchIndex.labels, in the form of Label.append.

func termsOf(labels []Label) [][]byte {
	terms := make([][]byte, len(labels))
	for i, label := range labels {
		terms[i] = label.Append(nil)
	}
	return terms
}

// labelTerms implements index.TermsOf.
func (m *Machine) labelTerms(id uint64) [][]byte {
	if t := m.head(id); t != nil {
		return termsOf(t.Labels())
	}
	return nil
}

// indexLabels adds the labels of a task, unless they were added before it had a record.
func (m *Machine) indexLabels(id uint64, labels []Label) {
	x := &m.searchIndex
	if len(labels) == 0 || x.labels.Has(id) {
		return
	}
	for _, label := range labels {
		x.term = label.Append(x.term[:0])
		x.labels.Add(id, x.term, m.labelTerms)
	}
}

// reindexLabels follows a task that has been stored in place of old.
func (m *Machine) reindexLabels(old, t *Task) {
	if !slices.Equal(old.Labels(), t.Labels()) {
		m.searchIndex.labels.Change(t.ID, termsOf(old.Labels()), m.labelTerms)
	}
}
