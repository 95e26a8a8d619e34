package dashboard

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/taskraft/taskraft/fsm/traceback"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/web/problem"
)

// errors finds errors by their title or their example. What varies within one group, such as a number, may differ.
func (l *look) errors() foundGroup {
	g := foundGroup{Title: "Errors"}
	alike := strings.ToLower(traceback.Title(l.text))
	all := l.h.causes(l.r.Context(), "")
	slices.SortFunc(all, causeOrders[0].compare)
	for _, c := range all {
		if c.Dead == 0 && c.Failures == 1 { // contents finds its one task
			continue
		}
		title := strings.ToLower(c.Title)
		similar := strings.Trim(alike, "# ") != "" && strings.Contains(title, alike)
		if !similar && !strings.Contains(title, l.low) && !strings.Contains(strings.ToLower(c.Message), l.low) {
			continue
		}
		if g.More = len(g.Items) == mostFound; g.More {
			break
		}
		note := plural(int(c.Failures), "failure") + " in " + strings.Join(c.Queues(), ", ")
		if c.Kind != "" {
			note += ", kind " + c.Kind
		}
		g.Items = append(g.Items, foundItem{To: c.To(), Text: c.Title, Note: note, said: true})
	}
	return g
}

// contents searches the tasks, then the archive, and the stored output. The API limits the time of each
// search, and leaves out what the viewer may not read.
func (l *look) contents() []foundGroup {
	tasks := foundGroup{Title: "In payloads, results and errors", All: address("ui/tasks", url.Values{"text": {l.text}})}
	var output foundGroup
	var wg sync.WaitGroup
	wg.Go(func() { output = l.output("") })
	resp, _ := l.h.tasks.ListTasks(l.r.Context(), &taskraftv1.ListTasksRequest{PageSize: mostFound, Filter: "text=" + strconv.Quote(l.text), Full: true, Consistency: stale})
	wg.Wait()
	for _, t := range resp.GetTasks() {
		texts := []string{string(t.GetSpec().GetPayload()), t.GetError()}
		if p := programOf(t, t.GetResult()); p != nil {
			texts = append(texts, string(p.out()), string(p.err()))
		}
		tasks.Items = append(tasks.Items, taskItem(t.GetId(), taskNote(t), l.quote(append(texts, string(t.GetResult()))...)))
	}
	if to := resp.GetSearchedTo(); to != 0 {
		l.cut, l.further = append(l.cut, "Payloads, results and errors: searched back to task "+number(to)+"."), tasks.All
	}
	l.warn(resp.GetWarning())
	tasks.More = len(tasks.Items) == mostFound && resp.GetNextPageToken() != ""
	return []foundGroup{tasks, output}
}

// output searches the stored output from a page token. It lists the first matching line of each attempt.
func (l *look) output(token string) foundGroup {
	g := foundGroup{Title: "In output"}
	resp, err := l.h.tasks.SearchOutput(l.r.Context(), &taskraftv1.SearchOutputRequest{
		Text: l.text, IgnoreCase: true, PageSize: 4 * mostFound, PageToken: token, Consistency: stale,
	})
	if err != nil && (token != "" || problem.FromError(err).Status >= http.StatusInternalServerError) {
		l.cut = append(l.cut, "The output cannot be searched: "+visible(problem.FromError(err).Detail))
	}
	l.warn(resp.GetWarning())
	for _, line := range resp.GetLines() {
		item := taskItem(line.GetTask(), fmt.Sprint("attempt ", line.GetAttempt()), l.quote(string(printed([]byte(line.GetText()))), line.GetText()))
		item.To = fmt.Sprintf("ui/output/%d/%d/find?q=%s", line.GetTask(), line.GetFence(), url.QueryEscape(l.text))
		if slices.ContainsFunc(g.Items, func(x foundItem) bool { return x.To == item.To }) {
			continue
		}
		if t, err := l.h.taskNow(l.r.Context(), line.GetTask()); err == nil {
			item.Note += "; " + taskNote(t)
		}
		g.Items = append(g.Items, item)
	}
	if next := resp.GetNextPageToken(); next != "" {
		l.cut = append(l.cut, "There is more output to search.")
		l.furtherOutput = address("ui/find", url.Values{"q": {l.text}, "output": {next}})
	}
	return g
}

// warn reports why matches may be missing. Both searches read the archive, and may give the same reason.
func (l *look) warn(why string) {
	if why != "" && !slices.Contains(l.cut, upper(why)) {
		l.cut = append(l.cut, upper(why))
	}
}

func taskNote(t *taskraftv1.Task) string {
	note := fmt.Sprintf("%s, %s in %s, submitted %s", state(t.GetState()), t.GetSpec().GetKind(), t.GetSpec().GetQueue(), age(t.GetSubmitTime()))
	if t.GetArchived() {
		note += ", archived"
	}
	return note
}

func taskItem(id uint64, note, quote string) foundItem {
	return foundItem{To: fmt.Sprint("ui/tasks/", id), Text: fmt.Sprint("task ", id), Note: note, Quote: quote, said: true, task: id}
}

// quote returns the surroundings of the first occurrence in these texts.
func (l *look) quote(texts ...string) string {
	const before = 40
	for _, text := range texts {
		at := min(strings.Index(strings.ToLower(text), l.low), len(text)-1) // a letter may be longer in lower case
		if at < 0 {
			continue
		}
		if at <= before {
			return short(text)
		}
		for at -= before; at > 0 && !utf8.RuneStart(text[at]); {
			at--
		}
		return "…" + short(text[at:])
	}
	return ""
}
