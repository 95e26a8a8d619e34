package dashboard

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// searchPage shows the results for the text in the search box.
type searchPage struct {
	Text   string
	Groups []searchGroup
	// Cut has notices for the user that the results may be incomplete, for example because a scan
	// stopped at its limit.
	Cut           []string
	Further       string // the URL that continues the search
	FurtherOutput string // the URL that continues the search in output
	// Sampled is the number of tasks in which parts of labels and kinds were searched, or 0 if
	// those were all tasks.
	Sampled int
}

// searchGroup has the results of one category, such as queues.
type searchGroup struct {
	Title string
	Items []searchResult
	// Omitted is the number of further results. More is set instead if their number is unknown.
	Omitted int
	More    bool
	All     string // the URL of the task list with all results, if any
}

// Excerpt tells how many of a group's results the page shows.
func (p *searchPage) Excerpt(g searchGroup) listExcerpt {
	e := listExcerpt{Noun: "results", Shown: len(g.Items), All: len(g.Items) + g.Omitted}
	if e.Shown < maxResultsOnRequest {
		e.To = pageURL("ui/find", url.Values{"q": {p.Text}, "all": {"1"}})
	} else {
		e.Noun = "results. Type more to narrow them down"
	}
	return e
}

// searchResult is one match, with a link to its page.
type searchResult struct {
	To, Text, Note string
	Exact          bool   // the text is the whole name, not only a part
	Quote          string // an excerpt around the match
	inContent      bool   // the match is in the contents, not the name
	task           uint64 // the matching task, if any
}

// maxResultsPerGroup is the number of results that are shown for each category.
const maxResultsPerGroup = 12

// maxResultsOnRequest replaces maxResultsPerGroup for names and errors if the URL has the parameter
// "all".
const maxResultsOnRequest = 1000

// handleSearch redirects to the only object that the search text identifies, or else shows the
// results.
func (h *Handler) handleSearch(w http.ResponseWriter, r *http.Request) {
	text := strings.TrimSpace(r.URL.Query().Get("q"))
	p := &searchPage{Text: text}
	if token := r.URL.Query().Get("output"); token != "" {
		s := newLiteralSearcher(h, r, text)
		p.setResults(s, nonEmptyGroups([]searchGroup{s.findInOutput(token)}))
	} else if text != "" {
		if to := h.search(r, p); to != "" {
			redirect(w, r, "/"+to)
			return
		}
	}
	v := h.newPageView(r, "find", "Search")
	v.Data, v.Sought = p, text
	h.render(w, http.StatusOK, v)
}

// search fills a page with the results for its text. If the text has only one meaning, search
// returns the URL to redirect to, and otherwise "".
func (h *Handler) search(r *http.Request, p *searchPage) string {
	if filter := parseFilterTerms(p.Text); filter != nil {
		s := newLiteralSearcher(h, r, p.Text)
		p.setResults(s, s.findLabelOrFilter(filter))
		if len(p.Groups) == 0 {
			return pageURL("ui/tasks", filter)
		}
		return p.soleResultURL(false)
	}
	s := newSearcher(h, r, p.Text)
	groups := s.searchAll()
	if len(groups) == 0 && s.category != "" { // the first word may be part of the text, and not a category
		s = newLiteralSearcher(h, r, p.Text)
		groups = s.searchAll()
	}
	p.setResults(s, groups)
	return p.soleResultURL(s.category != "")
}

func (p *searchPage) setResults(s *searcher, groups []searchGroup) {
	p.Groups = groups
	p.Cut = s.notices
	p.Sampled = s.sampledTasks
	p.Further, p.FurtherOutput = s.continueURL, s.continueOutputURL
}

// soleResultURL returns the URL of the one result that the search identifies, or "" if the search
// is ambiguous. A result qualifies in two cases:
//   - The search text starts with a category, as in "queue mail", and this is the only exact match.
//   - It is the only match. If it was found in a task's contents, or by an id that may as well be
//     an order number in a payload, the scans must also have been complete.
func (p *searchPage) soleResultURL(hasCategory bool) string {
	var exact, all []searchResult
	for _, g := range p.Groups {
		for _, i := range g.Items {
			if !slices.ContainsFunc(all, func(x searchResult) bool { return x.To == i.To || (i.task != 0 && x.task == i.task) }) {
				all = append(all, i)
			}
			if i.Exact {
				exact = append(exact, i)
			}
		}
	}
	isNumber := strings.Trim(p.Text, "0123456789") == ""
	switch {
	case len(exact) == 1 && hasCategory:
		return exact[0].To
	case len(all) == 1 && (len(p.Cut) == 0 || (!all[0].inContent && !isNumber)):
		return all[0].To
	}
	return ""
}
