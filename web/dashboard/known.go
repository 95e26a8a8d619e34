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
	namesOffered = 200  // in each list
	tasksForThem = 2000 // the newest, whose kinds and labels are offered
)

// known are names that the browser offers in the fields of filters, by list.
type known map[string][]knownName

type knownName struct{ Value, Text string }

// known reads what names there are: a bounded look, since it only saves typing.
func (h *Handler) known(ctx context.Context) known {
	seen := make(map[string]map[string]string)
	add := func(list, value, text string) {
		if seen[list] == nil {
			seen[list] = make(map[string]string)
		}
		if value != "" && len(seen[list]) < namesOffered {
			seen[list][value] = text
		}
	}
	h.table(ctx, func(m stateview.View) {
		for q := range first(m.Queues(), namesOffered) {
			add("queues", q.Name, "")
		}
		for w := range first(m.Workers(), namesOffered) {
			add("workers", w.Name, "")
		}
		for b := range first(m.Batches(), namesOffered) {
			add("batches", strconv.FormatUint(b.ID, 10), b.Name)
		}
		for t := range first(m.Sample().TasksBefore(0), tasksForThem) {
			add("kinds", t.Kind, "")
			if wait := t.Steps().BlockingWait(); wait != nil {
				add("waits", wait.Name, "")
			}
			if t.Extras == nil {
				continue
			}
			for _, l := range t.Extras.Labels {
				add("labels", labelText(l.Key, l.Value), "")
			}
		}
	})
	// Who may not read errors is offered none.
	groups, _ := h.dead.ListDeadGroups(ctx, &taskraftv1.ListDeadGroupsRequest{PageSize: namesOffered, Consistency: stale})
	for _, g := range groups.GetGroups() {
		add("errors", g.GetId(), g.GetQueue()+": "+short(g.GetError()))
	}
	out := known{"times": {{"15m", ""}, {"1h", ""}, {"1d", ""}, {"7d", ""}}, "switch": {{"true", ""}, {"false", ""}}}
	for list, names := range seen {
		for _, value := range slices.SortedFunc(maps.Keys(names), byNumber) {
			out[list] = append(out[list], knownName{value, names[value]})
		}
	}
	return out
}

// byNumber puts numbers in front, the greatest and so the newest first, and other names by letters.
func byNumber(a, b string) int {
	x, notX := strconv.ParseUint(a, 10, 64)
	y, notY := strconv.ParseUint(b, 10, 64)
	if notX == nil && notY == nil {
		return cmp.Compare(y, x)
	}
	return strings.Compare(a, b)
}
