package checker

import (
	"slices"
	"testing"
)

func TestStoredHistory(t *testing.T) {
	gap := func(k *StoredHistory, complete bool) { k.Outputs[1] = Output{Digest: "less", Complete: complete} }
	full := func(h *History, end int64) { h.Faults[0].Unwritable, h.Faults[0].End = true, end }
	for _, c := range []struct {
		name, want string
		change     func(*History, *StoredHistory)
	}{
		{"intact", "", func(*History, *StoredHistory) {}},
		{"record lost", "S33", func(_ *History, k *StoredHistory) { delete(k.Records, 1) }},
		{"record twice", "S33", func(_ *History, k *StoredHistory) { k.Records[1] = []string{"r", "r"} }},
		{"record changed", "S33", func(_ *History, k *StoredHistory) { k.Records[1] = []string{"x"} }},
		{"gone after a rejected deletion", "S33", func(h *History, _ *StoredHistory) { h.Archived[1].Deletion = Fail }},
		{"gone after an uncertain deletion", "", func(h *History, _ *StoredHistory) { h.Archived[1].Deletion = Maybe }},
		{"kept after an uncertain deletion", "", func(h *History, _ *StoredHistory) { h.Archived[0].Deletion = Maybe }},
		{"output lost", "S39", func(_ *History, k *StoredHistory) { delete(k.Outputs, 1) }},
		{"gap on a full disk", "", func(h *History, k *StoredHistory) { full(h, 4); gap(k, false) }},
		{"silent gap on a full disk", "S39", func(h *History, k *StoredHistory) { full(h, 4); gap(k, true) }},
		{"gap after a full disk", "S39", func(h *History, k *StoredHistory) { full(h, 2); gap(k, false) }},
		{"first event lost", "S40", func(_ *History, k *StoredHistory) { k.Events = k.Events[1:] }},
		{"last event lost", "S40", func(_ *History, k *StoredHistory) { k.Events = k.Events[:8] }},
		{"event twice", "S40", func(_ *History, k *StoredHistory) { k.Events = append(k.Events, k.Events[8]) }},
		{"deleted record", "S41", func(_ *History, k *StoredHistory) { k.Records[2] = []string{"r"} }},
		{"deleted output", "S41", func(_ *History, k *StoredHistory) { k.Outputs[2] = Output{} }},
		{"deleted text", "S41", func(_ *History, k *StoredHistory) { k.Events[8].Text = "secret" }},
		{"deleted task read", "S41", func(h *History, _ *StoredHistory) { h.Archived[1].Returned = true }},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := validHistory(t)
			h.Archived = []ArchivedTask{{Task: 1, Record: "r", Output: "o", Start: 3, End: 5}, {Task: 2, Deletion: OK}}
			h.Kept = []StoredHistory{{
				Master: "n1", Records: map[uint64][]string{1: {"r"}}, Outputs: map[uint64]Output{1: {"o", true}},
				Events: []LoggedEvent{
					{1, 1, "created", ""},
					{1, 2, "created", ""},
					{1, 3, "created", ""},
					{2, 3, "cancelled", "why"},
					{3, 1, "assigned", ""},
					{3, 2, "assigned", ""},
					{4, 2, "assigned", ""},
					{5, 1, "completed", ""},
					{5, 2, "completed", ""},
				},
			}}
			c.change(h, &h.Kept[0])
			got := Check(h, nil).Findings
			if (len(got) == 0) != (c.want == "") || slices.ContainsFunc(got, func(f Finding) bool { return f.ID != c.want }) {
				t.Errorf("found %v, want %q", got, c.want)
			}
		})
	}
}
