package dashboard

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/explain/scheduled"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	// maxAutocompleteNames limits the suggestions for each filter field.
	maxAutocompleteNames = 200
	// autocompleteTaskSample is how many of the newest tasks are scanned for kinds and labels to
	// suggest.
	autocompleteTaskSample = 2000
)

// autocompleteLists has the values that the browser suggests in filter fields.
type autocompleteLists struct {
	ByList  map[string][]autocompleteOption // keyed by filterField.List
	Partial bool                            // some existing values are not suggested
}

type autocompleteOption struct{ Value, Text string }

// sampleNewestTasks returns up to autocompleteTaskSample of the newest tasks, and reports whether
// there are more. The tasks are valid as long as m.
func sampleNewestTasks(m stateview.View) (sample []*fsm.Task, partial bool) {
	sample = slices.Collect(takeFirst(m.Sample().TasksBefore(0), autocompleteTaskSample))
	if len(sample) > 0 {
		for range takeFirst(m.TasksBefore(sample[len(sample)-1].ID), 1) {
			partial = true
		}
	}
	return sample, partial
}

// loadAutocomplete collects names from the state. The scan is bounded and may miss some, because
// the lists only save typing.
func (h *Handler) loadAutocomplete(ctx context.Context) autocompleteLists {
	seen := make(map[string]map[string]string)
	partial := false
	add := func(list, value, text string) {
		if seen[list] == nil {
			seen[list] = make(map[string]string)
		}
		switch _, known := seen[list][value]; {
		case value == "", known:
		case len(seen[list]) == maxAutocompleteNames:
			partial = true
		default:
			seen[list][value] = text
		}
	}
	h.readState(ctx, func(m stateview.View) {
		for q := range takeFirst(m.Queues(), maxAutocompleteNames+1) {
			add("queues", q.Name, "")
		}
		for w := range takeFirst(m.Workers(), maxAutocompleteNames+1) {
			add("workers", w.Name, "")
		}
		for b := range takeFirst(m.Batches(), maxAutocompleteNames+1) {
			add("batches", strconv.FormatUint(b.ID, 10), b.Name)
		}
		sample, hasOlder := sampleNewestTasks(m)
		partial = partial || hasOlder
		for _, t := range sample {
			add("kinds", t.Kind, "")
			if wait := t.Steps().BlockingWait(); wait != nil {
				add("waits", wait.Name, "")
			}
			if t.Extras == nil {
				continue
			}
			for _, l := range t.Extras.Labels {
				add("labels", formatLabel(l.Key, l.Value), "")
			}
		}
	})
	// If the viewer may not read errors, this call fails and the list stays empty.
	groups, _ := h.dead.ListDeadGroups(ctx, &taskraftv1.ListDeadGroupsRequest{PageSize: maxAutocompleteNames + 1, Consistency: stale})
	for _, g := range groups.GetGroups() {
		add("errors", g.GetId(), g.GetQueue()+": "+shortenText(g.GetError()))
	}
	out := map[string][]autocompleteOption{"times": {{"15m", ""}, {"1h", ""}, {"1d", ""}, {"7d", ""}}, "switch": {{"true", ""}, {"false", ""}}}
	for _, reason := range scheduled.Reasons {
		out["reasons"] = append(out["reasons"], autocompleteOption{reason.Name, reason.Label})
	}
	for list, names := range seen {
		for _, value := range slices.SortedFunc(maps.Keys(names), compareNames) {
			out[list] = append(out[list], autocompleteOption{value, names[value]})
		}
	}
	return autocompleteLists{out, partial}
}

// compareNames orders two numbers descending, so that the newest id is first. It orders any other
// pair of names alphabetically.
func compareNames(a, b string) int {
	x, errX := strconv.ParseUint(a, 10, 64)
	y, errY := strconv.ParseUint(b, 10, 64)
	if errX == nil && errY == nil {
		return cmp.Compare(y, x)
	}
	return strings.Compare(a, b)
}
