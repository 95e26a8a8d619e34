package dashboard

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/taskraft/taskraft/rpc/stateview"
)

// searcher runs one search.
type searcher struct {
	h            *Handler
	r            *http.Request
	text         string // without the category prefix
	lowerText    string
	category     string // the prefix, as in "task 12"; "" searches all categories
	notices      []string
	sampledTasks int // see searchPage.Sampled

	continueURL       string // continues a search that timed out
	continueOutputURL string // continues the search in output
}

// searchCategories are the words that a search text may start with, to search only that category.
var searchCategories = []string{"task", "batch", "queue", "worker", "schedule", "master", "token", "broadcast"}

// newLiteralSearcher returns a searcher for the whole text, in all categories.
func newLiteralSearcher(h *Handler, r *http.Request, text string) *searcher {
	return &searcher{h: h, r: r, text: text, lowerText: strings.ToLower(text)}
}

// newSearcher returns a searcher for a text that may start with a category.
func newSearcher(h *Handler, r *http.Request, text string) *searcher {
	s := newLiteralSearcher(h, r, text)
	if id, isID := strings.CutPrefix(text, "#"); isID {
		s.category, s.text = "task", id
	}
	if word, rest, hasRest := strings.Cut(text, " "); hasRest && slices.Contains(searchCategories, strings.ToLower(word)) && !strings.Contains(strings.TrimSpace(rest), " ") {
		s.category, s.text = strings.ToLower(word), strings.TrimSpace(rest)
	}
	s.lowerText = strings.ToLower(s.text)
	return s
}

// searchAll returns the tasks and batches that the text identifies by id or key, followed by
// everything whose name or contents contain the text.
func (s *searcher) searchAll() []searchGroup {
	s.awaitUnknownTask()
	var out []searchGroup
	s.readState(func(m stateview.View) { out = append(out, s.findTasksByID(m), s.findBatchByID(m)) })
	s.readState(func(m stateview.View) { out = append(out, s.findQueues(m), s.findWorkers(m)) })
	s.readState(func(m stateview.View) { out = append(out, s.findSchedules(m), s.findBatchesByName(m)) })
	out = append(out, s.findMasters(), s.findTokens())
	if s.category == "" {
		out = append(out, s.findLabelsAndKinds(), s.findErrors())
		out = append(out, s.findInContents()...)
	}
	return nonEmptyGroups(out)
}

// awaitUnknownTask lets this master catch up with the leader if the text is a task id that it does
// not know. A follower applies a submit a moment after the submitter has received the id.
func (s *searcher) awaitUnknownTask() {
	id, err := strconv.ParseUint(s.text, 10, 64)
	if err != nil || !s.wantsCategory("task") {
		return
	}
	var isKnown bool
	s.readState(func(m stateview.View) { _, isKnown = m.Task(id) })
	if isKnown {
		return
	}
	ctx, cancel := context.WithTimeout(s.r.Context(), catchUpTimeout)
	defer cancel()
	_ = s.h.cfg.Node.CatchUp(ctx) // without a leader, the search uses the state that this master has
}

func nonEmptyGroups(groups []searchGroup) []searchGroup {
	return slices.DeleteFunc(groups, func(g searchGroup) bool { return len(g.Items) == 0 })
}

func (s *searcher) readState(f func(stateview.View)) { s.h.readState(s.r.Context(), f) }

func (s *searcher) wantsCategory(category string) bool {
	return s.category == "" || s.category == category
}

// isFull reports whether a group has as many results as the page shows.
func (s *searcher) isFull(g *searchGroup) bool {
	if s.r.URL.Query().Has("all") {
		return len(g.Items) >= maxResultsOnRequest
	}
	return len(g.Items) >= maxResultsPerGroup
}

// add adds a result if name contains the search text. A full group only counts the result, unless it
// is an exact match.
func (g *searchGroup) add(s *searcher, to, name, note string) {
	exact := strings.EqualFold(name, s.text)
	if !exact && !strings.Contains(strings.ToLower(name), s.lowerText) {
		return
	}
	if s.isFull(g) && !exact {
		g.Omitted++
		return
	}
	item := searchResult{To: to, Text: name, Note: note, Exact: exact}
	if exact {
		g.Items = slices.Insert(g.Items, 0, item)
	} else {
		g.Items = append(g.Items, item)
	}
}

// findTasksByID looks the text up as a task id, a request id and a unique key. Each lookup uses an
// index.
func (s *searcher) findTasksByID(m stateview.View) searchGroup {
	g := searchGroup{Title: "Tasks"}
	if !s.wantsCategory("task") && !s.wantsCategory("broadcast") {
		return g
	}
	id, _ := strconv.ParseUint(s.text, 10, 64)
	seen := make(map[uint64]bool)
	type match struct {
		id   uint64
		note string
	}
	matches := []match{{id, ""}}
	for _, id := range m.TasksOfRequest(s.text) {
		matches = append(matches, match{id, "by its idempotency key"})
	}
	for _, id := range m.TasksOfUniqueKey(s.text) {
		matches = append(matches, match{id, "by its unique key"})
	}
	for _, by := range matches {
		t, known := m.Task(by.id)
		if !known || seen[by.id] {
			continue
		}
		seen[by.id] = true
		text := "task " + strconv.FormatUint(by.id, 10)
		note := "its record was removed"
		if t != nil {
			note = strings.ToLower(t.State.String()) + ", queue " + t.Queue
		}
		if by.note != "" {
			note += ", " + by.note
		}
		g.Items = append(g.Items, searchResult{To: "ui/tasks/" + strconv.FormatUint(by.id, 10), Text: text, Note: note, Exact: true, task: by.id})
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
