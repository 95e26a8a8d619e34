package dashboard

import (
	"net/http"
	"regexp"
	"slices"
	"strings"
)

// foundPage is what matches the text of the search box.
type foundPage struct {
	Text          string
	Groups        []foundGroup
	Cut           []string // where a look ended before the end
	Further       string   // the page on which the search continues
	FurtherOutput string   // the same for the search in output
}

// foundGroup is what matches of one kind.
type foundGroup struct {
	Title string
	Items []foundItem
	More  bool   // than are shown
	All   string // the address of all of them, if there is one
}

// foundItem is a thing with a page.
type foundItem struct {
	To, Text, Note string
	Exact          bool   // it is what the text names, and does not only contain it
	Quote          string // where the text occurs
	said           bool   // the text is in its contents, not its name
	task           uint64 // whose contents have the text
}

// mostFound is how many of one kind are shown.
const mostFound = 12

// find goes to the one thing that a text names, or shows what matches.
func (h *Handler) find(w http.ResponseWriter, r *http.Request) {
	text := strings.TrimSpace(r.URL.Query().Get("q"))
	p := &foundPage{Text: text}
	if token := r.URL.Query().Get("output"); token != "" {
		l := &look{h: h, r: r, text: text, low: strings.ToLower(text)}
		p.Groups = full([]foundGroup{l.output(token)})
		p.Cut, p.FurtherOutput = l.cut, l.furtherOutput
	} else if text != "" {
		if terms := filterIn(text); terms != "" {
			show(w, r, "/"+terms)
			return
		}
		l := newLook(h, r, text)
		if p.Groups = l.everywhere(); len(p.Groups) == 0 && l.only != "" { // the word was a part of the text
			l = &look{h: h, r: r, text: text, low: strings.ToLower(text)}
			p.Groups = l.everywhere()
		}
		p.Cut, p.Further, p.FurtherOutput = l.cut, l.further, l.furtherOutput
		if to := p.only(l.only != ""); to != "" {
			show(w, r, "/"+to)
			return
		}
	}
	v := h.view(r, "find", "Search")
	v.Data, v.Sought = p, text
	h.render(w, http.StatusOK, v)
}

// only returns the address of the one thing that is meant, "" if it could be several: what the text
// names with its kind, or else the only match. Of errors there may be more where a look has ended early.
func (p *foundPage) only(kind bool) string {
	var exact, all []foundItem
	for _, g := range p.Groups {
		for _, i := range g.Items {
			if !slices.ContainsFunc(all, func(x foundItem) bool { return x.To == i.To || i.task != 0 && x.task == i.task }) {
				all = append(all, i)
			}
			if i.Exact {
				exact = append(exact, i)
			}
		}
	}
	switch {
	case len(exact) == 1 && kind:
		return exact[0].To
	case len(all) == 1 && (len(p.Cut) == 0 || !all[0].said):
		return all[0].To
	}
	return ""
}

// term is one of the API's filter, as people write it.
var term = regexp.MustCompile(`^\s*(?:AND\s+)?([a-z_]+|label\.(?:"(?:[^"\\]|\\.)*"|[^=\s]+))(>=|<=|==|=|<)("(?:[^"\\]|\\.)*"|'[^']*'|\S+)`)

// filterIn returns the address of the list of tasks for a text that is a filter of the API; "" for
// others. The list explains what is wrong with a value.
func filterIn(text string) string {
	q := make(map[string][]string)
	for rest := text; strings.TrimSpace(rest) != ""; {
		m := term.FindStringSubmatch(rest)
		if m == nil {
			return ""
		}
		name, known := parameters[m[1]+strings.TrimRight(m[2], "=")]
		value := unquote(m[3])
		if key, is := strings.CutPrefix(m[1], "label."); is {
			name, known, value = "label", true, labelText(unquote(key), value)
		}
		if !known {
			return ""
		}
		q[name] = append(q[name], value)
		rest = rest[len(m[0]):]
	}
	return address("ui/tasks", q)
}

// parameters are those of the list of tasks, by the API's names of terms without an equals sign.
var parameters = map[string]string{
	"state": "state", "queue": "queue", "kind": "kind", "worker": "worker", "batch": "batch", "error": "error", "waits_for": "waits_for",
	"text": "text", "unique": "unique", "archived": "archived", "since": "since", "until": "until", "time>": "since", "time<": "until", "id>": "first", "id<": "last",
}
