package dashboard

import (
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/taskraft/taskraft/rpc/stateview"
)

// namesLooked is how many names of one kind are compared with a text.
const namesLooked = 10_000

// look searches for one text.
type look struct {
	h    *Handler
	r    *http.Request
	text string // without the word before it
	low  string // in small letters
	only string // the kind that the text names, as in "task 12"; "": any
	cut  []string

	further       string // the page on which a search that ran out of time continues
	furtherOutput string // the same for the search in output
}

// findable are the kinds of things with which a text may begin.
var findable = []string{"task", "batch", "queue", "worker", "schedule", "master", "token", "broadcast"}

func newLook(h *Handler, r *http.Request, text string) *look {
	l := &look{h: h, r: r, text: text}
	if id, is := strings.CutPrefix(text, "#"); is {
		l.only, l.text = "task", id
	}
	if word, rest, two := strings.Cut(text, " "); two && slices.Contains(findable, strings.ToLower(word)) && !strings.Contains(strings.TrimSpace(rest), " ") {
		l.only, l.text = strings.ToLower(word), strings.TrimSpace(rest)
	}
	l.low = strings.ToLower(l.text)
	return l
}

// everywhere returns what matches: what the text names if there is such a thing, and otherwise what
// contains it.
func (l *look) everywhere() []foundGroup {
	var ids []foundGroup
	l.table(func(m stateview.View) { ids = []foundGroup{l.tasks(m), l.batchIDs(m)} })
	if ids = full(ids); len(ids) > 0 {
		return ids
	}
	var out []foundGroup
	l.table(func(m stateview.View) { out = append(out, l.queues(m), l.workers(m)) })
	l.table(func(m stateview.View) { out = append(out, l.schedules(m), l.batchNames(m)) })
	out = append(out, l.masters(), l.tokens())
	if l.only == "" {
		l.table(func(m stateview.View) { out = append(out, l.lists(m)) })
		out = append(out, l.errors())
		out = append(out, l.contents()...)
	}
	return full(out)
}

func full(groups []foundGroup) []foundGroup {
	return slices.DeleteFunc(groups, func(g foundGroup) bool { return len(g.Items) == 0 })
}

func (l *look) table(f func(stateview.View)) { l.h.table(l.r.Context(), f) }

func (l *look) wants(kind string) bool { return l.only == "" || l.only == kind }

// add adds a thing if its name contains the text, and reports whether there is room for more.
func (g *foundGroup) add(l *look, to, name, note string) bool {
	exact := strings.EqualFold(name, l.text)
	if !exact && !strings.Contains(strings.ToLower(name), l.low) {
		return true
	}
	if len(g.Items) == mostFound && !exact {
		g.More = true
		return false
	}
	item := foundItem{To: to, Text: name, Note: note, Exact: exact}
	if exact {
		g.Items = slices.Insert(g.Items, 0, item)
	} else {
		g.Items = append(g.Items, item)
	}
	return true
}

// tasks looks for a task by its id, request id and unique key, each by an index.
func (l *look) tasks(m stateview.View) foundGroup {
	g := foundGroup{Title: "Tasks"}
	if !l.wants("task") && !l.wants("broadcast") {
		return g
	}
	id, _ := strconv.ParseUint(l.text, 10, 64)
	seen := make(map[uint64]bool)
	for _, by := range []struct {
		id   uint64
		note string
	}{{id, ""}, {m.TaskOfRequest(l.text), "by its idempotency key"}, {m.TaskOfUniqueKey(l.text), "by its unique key"}} {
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
		g.Items = append(g.Items, foundItem{To: "ui/tasks/" + strconv.FormatUint(by.id, 10), Text: text, Note: note, Exact: true})
	}
	return g
}

func (l *look) batchIDs(m stateview.View) foundGroup {
	g := foundGroup{Title: "Batches"}
	id, err := strconv.ParseUint(l.text, 10, 64)
	if b := m.Batch(id); err == nil && b != nil && l.wants("batch") {
		g.Items = append(g.Items, foundItem{To: "ui/batches/" + l.text, Text: "batch " + l.text, Note: b.Name, Exact: true})
	}
	return g
}
