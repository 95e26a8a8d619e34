package dashboard

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	maxAutocompleteNames   = 200  // in each list
	autocompleteTaskSample = 2000 // the newest, whose kinds and labels are offered
)

// autocompleteLists are names that the browser offers in the fields of filters, by list.
type autocompleteLists map[string][]autocompleteOption

type autocompleteOption struct{ Value, Text string }

// loadAutocomplete reads what names there are: a bounded look, since it only saves typing.
func (h *Handler) loadAutocomplete(ctx context.Context) autocompleteLists {
	seen := make(map[string]map[string]string)
	add := func(list, value, text string) {
		if seen[list] == nil {
			seen[list] = make(map[string]string)
		}
		if value != "" && len(seen[list]) < maxAutocompleteNames {
			seen[list][value] = text
		}
	}
	h.readState(ctx, func(m stateview.View) {
		for q := range takeFirst(m.Queues(), maxAutocompleteNames) {
			add("queues", q.Name, "")
		}
		for w := range takeFirst(m.Workers(), maxAutocompleteNames) {
			add("workers", w.Name, "")
		}
		for b := range takeFirst(m.Batches(), maxAutocompleteNames) {
			add("batches", strconv.FormatUint(b.ID, 10), b.Name)
		}
		for t := range takeFirst(m.Sample().TasksBefore(0), autocompleteTaskSample) {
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
	// Who may not read errors is offered none.
	groups, _ := h.dead.ListDeadGroups(ctx, &taskraftv1.ListDeadGroupsRequest{PageSize: maxAutocompleteNames, Consistency: stale})
	for _, g := range groups.GetGroups() {
		add("errors", g.GetId(), g.GetQueue()+": "+shortenText(g.GetError()))
	}
	out := autocompleteLists{"times": {{"15m", ""}, {"1h", ""}, {"1d", ""}, {"7d", ""}}, "switch": {{"true", ""}, {"false", ""}}}
	for list, names := range seen {
		for _, value := range slices.SortedFunc(maps.Keys(names), compareNames) {
			out[list] = append(out[list], autocompleteOption{value, names[value]})
		}
	}
	return out
}

// compareNames puts numbers in front, the greatest and so the newest first, and other names by letters.
func compareNames(a, b string) int {
	x, errX := strconv.ParseUint(a, 10, 64)
	y, errY := strconv.ParseUint(b, 10, 64)
	if errX == nil && errY == nil {
		return cmp.Compare(y, x)
	}
	return strings.Compare(a, b)
}
