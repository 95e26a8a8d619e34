package dashboard

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/explain/scheduled"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// scheduledForNumber returns the state machine's number for a reason why tasks are SCHEDULED, or 0
// if there is no reason with that name.
func scheduledForNumber(name string) uint32 {
	return uint32(slices.Index(scheduled.Names(), strings.ToLower(name)) + 1)
}

// reasonTabs returns a tab for each reason why the matching tasks are SCHEDULED, with its number of
// matches. It returns nil unless the list is limited to SCHEDULED tasks.
func (h *Handler) reasonTabs(ctx context.Context, p *taskListPage) []stateTab {
	f := p.Filter
	selected := f.value("scheduled_for")
	if selected == "" && !slices.Equal(f.States, []string{"SCHEDULED"}) {
		return nil
	}
	search := f.toStateFilter(time.Now())
	var tabs []stateTab
	for _, reason := range scheduled.Reasons {
		q := f.query()
		q.Set("state", "SCHEDULED")
		q.Set("scheduled_for", reason.Name)
		tab := stateTab{To: pageURL("ui/tasks", q), Text: reason.Label, Here: strings.EqualFold(selected, reason.Name)}
		if p.counts != nil {
			search.ScheduledFor = scheduledForNumber(reason.Name)
			h.readState(ctx, func(m stateview.View) { tab.Count = formatNumber(m.Count(search)) })
		}
		tabs = append(tabs, tab)
	}
	return tabs
}

// ScheduledLinks returns a link to the queue's SCHEDULED tasks for each reason that some have.
func (p *queuePage) ScheduledLinks() (links []menuItem) {
	for _, reason := range scheduled.Reasons {
		if n := reason.Count(p.GetScheduledFor()); n > 0 {
			filter := url.Values{"queue": {p.GetName()}, "state": {"SCHEDULED"}, "scheduled_for": {reason.Name}}
			links = append(links, menuItem{To: pageURL("ui/tasks", filter), Text: formatNumber(n) + " " + reason.Label})
		}
	}
	return links
}

// retryingTasks describes the tasks that wait for a retry after one error.
type retryingTasks struct {
	Count  int
	Groups []retryingGroup
	Newest []*taskraftv1.Task
	// Targets has the filters of the groups whose tasks the viewer may run now.
	Targets []string
}

// retryingGroup is the part of retryingTasks in one queue and kind.
type retryingGroup struct {
	queueKind
	Count int
	To    string // the URL of the list of these tasks
}

// findRetrying finds the tasks that wait for a retry after an error, and reads up to limit of the
// newest.
func (h *Handler) findRetrying(r *http.Request, c *errorCause, limit int) (*retryingTasks, error) {
	var filters []*fsmpb.TaskFilter
	out := new(retryingTasks)
	for _, place := range c.Places {
		q := url.Values{
			"state": {"SCHEDULED"}, "scheduled_for": {scheduled.Retry}, "queue": {place.Queue},
			"error": {fmt.Sprintf("%016x", c.groupIn(place))},
		}
		filter := parseTaskFilter(q)
		group := retryingGroup{queueKind: place, To: pageURL("ui/tasks", q)}
		h.readState(r.Context(), func(m stateview.View) { group.Count = m.Count(filter.toStateFilter(time.Now())) })
		if group.Count == 0 {
			continue
		}
		out.Count += group.Count
		out.Groups = append(out.Groups, group)
		if requestViewer(r).May("operate", place.Queue) {
			out.Targets = append(out.Targets, filter.String())
		}
		filters = append(filters, filter.toStateFilter(time.Now()))
	}
	var err error
	out.Newest, err = h.newestMatches(r.Context(), filters, limit)
	return out, err
}
