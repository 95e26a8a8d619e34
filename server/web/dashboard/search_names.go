package dashboard

import (
	"slices"
	"strconv"
	"strings"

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
