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
	"github.com/taskraft/taskraft/server/web/problem"
)

// findErrors finds the errors whose title or full message contains the search text. A title has #
// in place of variable parts such as numbers, so findErrors also searches for the text with the
// same replacements.
func (s *searcher) findErrors() searchGroup {
	g := searchGroup{Title: "Errors"}
	normalized := strings.ToLower(traceback.Title(s.text))
	all := s.h.listCauses(s.r.Context(), errorScope{})
	slices.SortFunc(all, causeOrders[0].compare)
	for _, c := range all {
		// Skip an error that has occurred only once. The search of task contents already finds that
		// one task.
		if c.Dead == 0 && c.Failures == 1 {
			continue
		}
		title := strings.ToLower(c.Title)
		similar := strings.Trim(normalized, "# ") != "" && strings.Contains(title, normalized)
		if !similar && !strings.Contains(title, s.lowerText) && !strings.Contains(strings.ToLower(c.Message), s.lowerText) {
			continue
		}
		if s.isFull(&g) {
			g.Omitted++
			continue
		}
		note := plural(int(c.Failures), "failure") + " in " + strings.Join(c.Queues(), ", ")
		if c.Kind != "" {
			note += ", kind " + c.Kind
		}
		g.Items = append(g.Items, searchResult{To: c.To(), Text: c.Title, Note: note, inContent: true})
	}
	return g
}

// findInContents searches the contents of tasks, including archived ones, and the stored output.
// The API limits the duration of each search, and omits what the viewer may not read.
func (s *searcher) findInContents() []searchGroup {
	tasks := searchGroup{Title: "In payloads, results, errors and keys", All: pageURL("ui/tasks", url.Values{"text": {s.text}})}
	var output searchGroup
	var wg sync.WaitGroup
	wg.Go(func() { output = s.findInOutput("") })
	resp, _ := s.h.tasks.ListTasks(s.r.Context(), &taskraftv1.ListTasksRequest{PageSize: maxResultsPerGroup, Filter: "text=" + strconv.Quote(s.text), Full: true, Consistency: stale})
	wg.Wait()
	for _, t := range resp.GetTasks() {
		texts := []string{string(t.GetSpec().GetPayload()), t.GetError(), t.GetSpec().GetConcurrencyKey()}
		if p := parseCommandResult(t, t.GetResult()); p != nil {
			texts = append(texts, string(p.stdout()), string(p.stderr()))
		}
		tasks.Items = append(tasks.Items, newTaskResult(t.GetId(), taskNote(t), s.excerpt(append(texts, string(t.GetResult()))...)))
	}
	if to := resp.GetSearchedTo(); to != 0 {
		s.notices = append(s.notices, "Payloads, results and errors: searched back to task "+formatNumber(to)+".")
		s.continueURL = tasks.All
	}
	s.addWarning(resp.GetWarning())
	tasks.More = len(tasks.Items) == maxResultsPerGroup && resp.GetNextPageToken() != ""
	return []searchGroup{tasks, output}
}

// findInOutput searches the stored output, starting at a page token. It lists the first matching
// line of each attempt.
func (s *searcher) findInOutput(token string) searchGroup {
	g := searchGroup{Title: "In output"}
	resp, err := s.h.tasks.SearchOutput(s.r.Context(), &taskraftv1.SearchOutputRequest{
		Text: s.text, IgnoreCase: true, PageSize: 4 * maxResultsPerGroup, PageToken: token, Consistency: stale,
	})
	if err != nil && (token != "" || problem.FromError(err).Status >= http.StatusInternalServerError) {
		s.notices = append(s.notices, "The output cannot be searched: "+revealInvisible(problem.FromError(err).Detail))
	}
	s.addWarning(resp.GetWarning())
	for _, line := range resp.GetLines() {
		item := newTaskResult(line.GetTask(), fmt.Sprint("attempt ", line.GetAttempt()), s.excerpt(string(renderTerminalOutput([]byte(line.GetText()))), line.GetText()))
		item.To = fmt.Sprintf("ui/output/%d/%d/find?q=%s", line.GetTask(), line.GetFence(), url.QueryEscape(s.text))
		if slices.ContainsFunc(g.Items, func(x searchResult) bool { return x.To == item.To }) {
			continue
		}
		if t, err := s.h.getTask(s.r.Context(), line.GetTask()); err == nil {
			item.Note += "; " + taskNote(t)
		}
		g.Items = append(g.Items, item)
	}
	if next := resp.GetNextPageToken(); next != "" {
		s.notices = append(s.notices, "There is more output to search.")
		s.continueOutputURL = pageURL("ui/find", url.Values{"q": {s.text}, "output": {next}})
	}
	return g
}

// addWarning adds a notice that matches may be missing. It drops duplicates, because the searches
// of tasks and of output both read the archive, and may return the same warning.
func (s *searcher) addWarning(message string) {
	if message != "" && !slices.Contains(s.notices, capitalize(message)) {
		s.notices = append(s.notices, capitalize(message))
	}
}

func taskNote(t *taskraftv1.Task) string {
	note := fmt.Sprintf("%s, %s in %s, submitted %s", stateName(t.GetState()), t.GetSpec().GetKind(), t.GetSpec().GetQueue(), formatAge(t.GetSubmitTime()))
	if t.GetArchived() {
		note += ", archived"
	}
	return note
}

func newTaskResult(id uint64, note, quote string) searchResult {
	return searchResult{To: fmt.Sprint("ui/tasks/", id), Text: fmt.Sprint("task ", id), Note: note, Quote: quote, inContent: true, task: id}
}

// excerpt returns the text around the first match in texts, or "".
func (s *searcher) excerpt(texts ...string) string {
	const before = 40
	for _, text := range texts {
		// clamp the offset, because a letter may be longer in lower case
		at := min(strings.Index(strings.ToLower(text), s.lowerText), len(text)-1)
		if at < 0 {
			continue
		}
		if at <= before {
			return shortenText(text)
		}
		for at -= before; at > 0 && !utf8.RuneStart(text[at]); {
			at--
		}
		return "…" + shortenText(text[at:])
	}
	return ""
}
