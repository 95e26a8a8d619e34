package dashboard

import (
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/taskraft/taskraft/rpc/stateview"
)

// maxScannedNames is how many names of one kind are compared with a text.
const maxScannedNames = 10_000

// searcher searches for one text.
type searcher struct {
	h         *Handler
	r         *http.Request
	text      string // without the word before it
	lowerText string // in small letters
	category  string // the kind that the text names, as in "task 12"; "": any
	notices   []string

	continueURL       string // the page on which a search that ran out of time continues
	continueOutputURL string // the same for the search in output
}

// searchCategories are the kinds of things with which a text may begin.
var searchCategories = []string{"task", "batch", "queue", "worker", "schedule", "master", "token", "broadcast"}

func newSearcher(h *Handler, r *http.Request, text string) *searcher {
	s := &searcher{h: h, r: r, text: text}
	if id, isID := strings.CutPrefix(text, "#"); isID {
		s.category, s.text = "task", id
	}
	if word, rest, hasRest := strings.Cut(text, " "); hasRest && slices.Contains(searchCategories, strings.ToLower(word)) && !strings.Contains(strings.TrimSpace(rest), " ") {
		s.category, s.text = strings.ToLower(word), strings.TrimSpace(rest)
	}
	s.lowerText = strings.ToLower(s.text)
	return s
}

// searchAll returns what matches: what the text names if there is such a thing, and otherwise what
// contains it.
func (s *searcher) searchAll() []searchGroup {
	var ids []searchGroup
	s.readState(func(m stateview.View) { ids = []searchGroup{s.findTasksByID(m), s.findBatchByID(m)} })
	if ids = nonEmptyGroups(ids); len(ids) > 0 {
		return ids
	}
	var out []searchGroup
	s.readState(func(m stateview.View) { out = append(out, s.findQueues(m), s.findWorkers(m)) })
	s.readState(func(m stateview.View) { out = append(out, s.findSchedules(m), s.findBatchesByName(m)) })
	out = append(out, s.findMasters(), s.findTokens())
	if s.category == "" {
		s.readState(func(m stateview.View) { out = append(out, s.findLabelsAndKinds(m)) })
		out = append(out, s.findErrors())
		out = append(out, s.findInContents()...)
	}
	return nonEmptyGroups(out)
}

func nonEmptyGroups(groups []searchGroup) []searchGroup {
	return slices.DeleteFunc(groups, func(g searchGroup) bool { return len(g.Items) == 0 })
}

func (s *searcher) readState(f func(stateview.View)) { s.h.readState(s.r.Context(), f) }

func (s *searcher) wantsCategory(category string) bool {
	return s.category == "" || s.category == category
}

// add adds a thing if its name contains the text, and reports whether there is room for more.
func (g *searchGroup) add(s *searcher, to, name, note string) bool {
	exact := strings.EqualFold(name, s.text)
	if !exact && !strings.Contains(strings.ToLower(name), s.lowerText) {
		return true
	}
	if len(g.Items) == maxResultsPerGroup && !exact {
		g.More = true
		return false
	}
	item := searchResult{To: to, Text: name, Note: note, Exact: exact}
	if exact {
		g.Items = slices.Insert(g.Items, 0, item)
	} else {
		g.Items = append(g.Items, item)
	}
	return true
}

// findTasksByID looks for a task by its id, request id and unique key, each by an index.
func (s *searcher) findTasksByID(m stateview.View) searchGroup {
	g := searchGroup{Title: "Tasks"}
	if !s.wantsCategory("task") && !s.wantsCategory("broadcast") {
		return g
	}
	id, _ := strconv.ParseUint(s.text, 10, 64)
	seen := make(map[uint64]bool)
	for _, by := range []struct {
		id   uint64
		note string
	}{{id, ""}, {m.TaskOfRequest(s.text), "by its idempotency key"}, {m.TaskOfUniqueKey(s.text), "by its unique key"}} {
		t, known := m.Task(by.id)
		if !known || seen[by.id] {
			continue
		}
		seen[by.id] = true
		text, note := "task "+strconv.FormatUint(by.id, 10), "its record was removed"
		if t != nil {
			note = strings.ToLower(t.State.String()) + ", queue " + t.Queue
		}
		if by.note != "" {
			note += ", " + by.note
		}
		g.Items = append(g.Items, searchResult{To: "ui/tasks/" + strconv.FormatUint(by.id, 10), Text: text, Note: note, Exact: true})
	}
	return g
}

func (s *searcher) findBatchByID(m stateview.View) searchGroup {
	g := searchGroup{Title: "Batches"}
	id, err := strconv.ParseUint(s.text, 10, 64)
	if b := m.Batch(id); err == nil && b != nil && s.wantsCategory("batch") {
		g.Items = append(g.Items, searchResult{To: "ui/batches/" + s.text, Text: "batch " + s.text, Note: b.Name, Exact: true})
	}
	return g
}
