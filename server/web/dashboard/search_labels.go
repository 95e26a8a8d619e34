package dashboard

import (
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// findLabelsAndKinds returns links to the tasks that have a matching label or kind. A whole label
// or kind is found among all tasks, including archived ones. A part is found only in the newest
// tasks.
func (s *searcher) findLabelsAndKinds() searchGroup {
	g := searchGroup{Title: "Tasks with this label or kind"}
	if strings.Contains(s.text, "=") {
		g.Items = s.findLabel(parseLabel(s.text))
	}
	g.Items = append(g.Items, s.findTaskList("kind "+s.text, url.Values{"kind": {s.text}})...)
	seen := make(map[string]bool)
	for _, whole := range g.Items {
		seen[whole.To] = true
	}
	s.readState(func(m stateview.View) {
		sample, partial := sampleNewestTasks(m)
		if partial {
			s.sampledTasks = len(sample)
		}
		for _, t := range sample {
			for _, match := range s.partialMatches(t) {
				// Count the tasks of each label or kind only once, because counting is expensive if
				// there are many tasks.
				filter := url.Values{match.param: {match.value}}
				to := pageURL("ui/tasks", filter)
				if seen[to] {
					continue
				}
				seen[to] = true
				if s.isFull(&g) {
					g.Omitted++
					continue
				}
				n := m.Count(parseTaskFilter(filter).toStateFilter(time.Now()))
				g.Items = append(g.Items, searchResult{To: to, Text: match.param + " " + match.value, Note: plural(n, "task")})
			}
		}
	})
	return g
}

// filterParam is a parameter of the task list, such as kind, with its value.
type filterParam struct{ param, value string }

// partialMatches returns the kind and the labels of a task that contain the search text.
func (s *searcher) partialMatches(t *fsm.Task) []filterParam {
	all := []filterParam{{"kind", t.Kind}}
	if t.Extras != nil {
		for _, x := range t.Extras.Labels {
			all = append(all, filterParam{"label", formatLabel(x.Key, x.Value)})
		}
	}
	return slices.DeleteFunc(all, func(p filterParam) bool { return !strings.Contains(strings.ToLower(p.value), s.lowerText) })
}

func (s *searcher) findLabel(key, value string) []searchResult {
	label := formatLabel(key, value)
	return s.findTaskList("label "+label, url.Values{"label": {label}})
}

// findTaskList returns a link to the task list with a filter, or nothing if the filter is invalid
// or matches no task. It asks the API, because only the API searches the archive.
func (s *searcher) findTaskList(text string, params url.Values) []searchResult {
	filter := parseTaskFilter(params)
	resp, err := s.h.tasks.ListTasks(s.r.Context(), &taskraftv1.ListTasksRequest{PageSize: 1, Filter: filter.String(), Consistency: stale})
	if err != nil {
		return nil
	}
	s.addWarning(resp.GetWarning())
	if len(resp.GetTasks()) == 0 {
		if to := resp.GetSearchedTo(); to != 0 {
			s.notices = append(s.notices, capitalize(revealInvisible(text))+": searched back to task "+formatNumber(to)+".")
		}
		return nil
	}
	result := searchResult{To: pageURL("ui/tasks", params), Text: text, Exact: true}
	if filter.requiresScan() {
		return []searchResult{result}
	}
	result.Note = "archived tasks"
	s.readState(func(m stateview.View) {
		if n := m.Count(filter.toStateFilter(time.Now())); n > 0 {
			result.Note = plural(n, "task")
		}
	})
	return []searchResult{result}
}
