package dashboard

import (
	"net/http"
	"regexp"
	"slices"
	"strings"
)

// searchPage is what matches the text of the search box.
type searchPage struct {
	Text          string
	Groups        []searchGroup
	Cut           []string // where a look ended before the end
	Further       string   // the page on which the search continues
	FurtherOutput string   // the same for the search in output
}

// searchGroup is what matches of one kind.
type searchGroup struct {
	Title string
	Items []searchResult
	More  bool   // than are shown
	All   string // the address of all of them, if there is one
}

// searchResult is a thing with a page.
type searchResult struct {
	To, Text, Note string
	Exact          bool   // it is what the text names, and does not only contain it
	Quote          string // where the text occurs
	inContent      bool   // the text is in its contents, not its name
	task           uint64 // whose contents have the text
}

// maxResultsPerGroup is how many of one kind are shown.
const maxResultsPerGroup = 12

// handleSearch goes to the one thing that a text names, or shows what matches.
func (h *Handler) handleSearch(w http.ResponseWriter, r *http.Request) {
	text := strings.TrimSpace(r.URL.Query().Get("q"))
	p := &searchPage{Text: text}
	if token := r.URL.Query().Get("output"); token != "" {
		s := &searcher{h: h, r: r, text: text, lowerText: strings.ToLower(text)}
		p.Groups = nonEmptyGroups([]searchGroup{s.findInOutput(token)})
		p.Cut, p.FurtherOutput = s.notices, s.continueOutputURL
	} else if text != "" {
		if terms := filterListURL(text); terms != "" {
			redirect(w, r, "/"+terms)
			return
		}
		s := newSearcher(h, r, text)
		if p.Groups = s.searchAll(); len(p.Groups) == 0 && s.category != "" { // the word was a part of the text
			s = &searcher{h: h, r: r, text: text, lowerText: strings.ToLower(text)}
			p.Groups = s.searchAll()
		}
		p.Cut, p.Further, p.FurtherOutput = s.notices, s.continueURL, s.continueOutputURL
		if to := p.soleResultURL(s.category != ""); to != "" {
			redirect(w, r, "/"+to)
			return
		}
	}
	v := h.newPageView(r, "find", "Search")
	v.Data, v.Sought = p, text
	h.render(w, http.StatusOK, v)
}

// soleResultURL returns the address of the one thing that is meant, "" if it could be several: what the text
// names with its kind, or else the only match. Of errors there may be more where a look has ended early.
func (p *searchPage) soleResultURL(hasCategory bool) string {
	var exact, all []searchResult
	for _, g := range p.Groups {
		for _, i := range g.Items {
			if !slices.ContainsFunc(all, func(x searchResult) bool { return x.To == i.To || i.task != 0 && x.task == i.task }) {
				all = append(all, i)
			}
			if i.Exact {
				exact = append(exact, i)
			}
		}
	}
	switch {
	case len(exact) == 1 && hasCategory:
		return exact[0].To
	case len(all) == 1 && (len(p.Cut) == 0 || !all[0].inContent):
		return all[0].To
	}
	return ""
}

// filterTermPattern is one of the API's filter, as people write it.
var filterTermPattern = regexp.MustCompile(`^\s*(?:AND\s+)?([a-z_]+|label\.(?:"(?:[^"\\]|\\.)*"|[^=\s]+))(>=|<=|==|=|<)("(?:[^"\\]|\\.)*"|'[^']*'|\S+)`)

// filterListURL returns the address of the list of tasks for a text that is a filter of the API; "" for
// others. The list explains what is wrong with a value.
func filterListURL(text string) string {
	q := make(map[string][]string)
	for rest := text; strings.TrimSpace(rest) != ""; {
		m := filterTermPattern.FindStringSubmatch(rest)
		if m == nil {
			return ""
		}
		name, known := filterParamsByTerm[m[1]+strings.TrimRight(m[2], "=")]
		value := unquote(m[3])
		if key, isLabel := strings.CutPrefix(m[1], "label."); isLabel {
			name, known, value = "label", true, formatLabel(unquote(key), value)
		}
		if !known {
			return ""
		}
		q[name] = append(q[name], value)
		rest = rest[len(m[0]):]
	}
	return pageURL("ui/tasks", q)
}

// filterParamsByTerm are those of the list of tasks, by the API's names of terms without an equals sign.
var filterParamsByTerm = map[string]string{
	"state": "state", "queue": "queue", "kind": "kind", "worker": "worker", "batch": "batch", "error": "error", "waits_for": "waits_for",
	"text": "text", "unique": "unique", "archived": "archived", "since": "since", "until": "until", "time>": "since", "time<": "until", "id>": "first", "id<": "last",
}
