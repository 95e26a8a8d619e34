package dashboard

import (
	"slices"
	"strconv"
	"strings"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/stateview"
)

func (s *searcher) findQueues(m stateview.View) searchGroup {
	g := searchGroup{Title: "Queues"}
	if s.wantsCategory("queue") {
		for q := range m.Queues() {
			g.add(s, "ui/queues/"+q.Name, q.Name, "")
		}
	}
	return g
}

func (s *searcher) findWorkers(m stateview.View) searchGroup {
	g := searchGroup{Title: "Workers"}
	if s.wantsCategory("worker") {
		for w := range m.Workers() {
			note := "gone"
			if w.Session != nil {
				note = w.Session.Host
			}
			g.add(s, "ui/workers/"+w.Name, w.Name, note)
		}
	}
	return g
}

func (s *searcher) findSchedules(m stateview.View) searchGroup {
	g := searchGroup{Title: "Schedules"}
	if s.wantsCategory("schedule") {
		for schedule := range m.Schedules() {
			g.add(s, scheduleURL(schedule.Name), schedule.Name, "")
		}
	}
	return g
}

func (s *searcher) findBatchesByName(m stateview.View) searchGroup {
	g := searchGroup{Title: "Batches"}
	if !s.wantsCategory("batch") {
		return g
	}
	for b := range m.Batches() {
		to := "ui/batches/" + strconv.FormatUint(b.ID, 10)
		id := "batch " + strconv.FormatUint(b.ID, 10)
		if b.RequestID == s.text {
			g.Items = slices.Insert(g.Items, 0, searchResult{To: to, Text: id, Note: "by its idempotency key", Exact: true})
		} else if b.Name != "" {
			g.add(s, to, b.Name, id)
		}
	}
	return g
}

func (s *searcher) findMasters() searchGroup {
	g := searchGroup{Title: "Masters"}
	if s.wantsCategory("master") {
		for _, m := range s.h.members.get(s.r.Context(), s.h.cfg.Node) {
			g.add(s, masterURL(m.Name), m.Name, m.HTTP)
		}
	}
	return g
}

func (s *searcher) findTokens() searchGroup {
	g := searchGroup{Title: "Tokens"}
	if s.wantsCategory("token") {
		s.readState(func(m stateview.View) {
			for t := range m.Tokens() {
				g.add(s, "ui/tokens/"+t.Name, t.Name, strings.Join(t.Rights.Strings(), " "))
			}
		})
	}
	return g
}

// findLabelsAndKinds returns links to the tasks that have a matching label or kind. An index finds
// exact matches. Partial matches are found only among the labels and kinds of the newest tasks.
func (s *searcher) findLabelsAndKinds(m stateview.View) searchGroup {
	g := searchGroup{Title: "Tasks with this label or kind"}
	seen := make(map[string]bool)
	addList := func(name, value string, f *fsmpb.TaskFilter, exact bool) {
		to := pageURL("ui/tasks", map[string][]string{name: {value}})
		// Count the tasks of each label or kind only once, because counting is expensive if there
		// are many tasks.
		if seen[to] {
			return
		}
		seen[to] = true
		if s.isFull(&g) {
			g.Omitted++
			return
		}
		if n := m.Count(f); n > 0 {
			g.Items = append(g.Items, searchResult{To: to, Text: name + " " + value, Note: formatTaskCount(n), Exact: exact})
		}
	}
	addLabel := func(key, value string, exact bool) {
		addList("label", formatLabel(key, value), &fsmpb.TaskFilter{Labels: []*fsmpb.Label{{Key: key, Value: value}}}, exact)
	}
	if key, value := parseLabel(s.text); strings.Contains(s.text, "=") {
		addLabel(key, value, true)
	}
	addList("kind", s.text, &fsmpb.TaskFilter{Kind: s.text}, true)
	sample, partial := sampleNewestTasks(m)
	if partial {
		s.sampledTasks = len(sample)
	}
	for _, t := range sample {
		if strings.Contains(strings.ToLower(t.Kind), s.lowerText) {
			addList("kind", t.Kind, &fsmpb.TaskFilter{Kind: t.Kind}, false)
		}
		if t.Extras == nil {
			continue
		}
		for _, x := range t.Extras.Labels {
			if strings.Contains(strings.ToLower(x.Key+"="+x.Value), s.lowerText) {
				addLabel(x.Key, x.Value, false)
			}
		}
	}
	return g
}

func formatTaskCount(n int) string {
	if n == 1 {
		return "1 task"
	}
	return formatNumber(n) + " tasks"
}
