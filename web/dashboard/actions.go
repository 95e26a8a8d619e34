package dashboard

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/taskraft/taskraft/internal/calls/httprecord"
)

// action is something that a form may ask for.
type action struct {
	path  string // with %s for the target
	field string // of the body, for a value of the form
	ask   string // the question before it is done; empty: it is done at once
	yes   string // the text of the button then
	done  string // the message afterwards
	undo  string // the action that takes it back, for the same targets; empty: none does

	method string // "": POST

	states []string // of the tasks that it changes; nil if its target is no task or filter

	body func(form url.Values) map[string]any // the same for each target
}

var actions = map[string]action{
	"queue.pause":      {path: "/v1/queues/%s:pause", done: "paused", undo: "queue.resume"},
	"queue.resume":     {path: "/v1/queues/%s:resume", done: "resumed", undo: "queue.pause"},
	"task.cancel":      {path: "/v1/tasks/%s:cancel", ask: "Cancel %s? Running tasks are told to stop.", yes: "Yes, cancel", done: "cancelled", undo: "task.retry", states: living},
	"task.retry":       {path: "/v1/tasks/%s:retry", ask: "Retry %s?", yes: "Retry", done: "retried", body: retryOptions, states: failed},
	"task.now":         {path: "/v1/tasks/%s", method: http.MethodPatch, done: "ready to run", body: startNow},
	"task.priority":    {path: "/v1/tasks/%s", method: http.MethodPatch, done: "priority changed", body: newPriority},
	"task.signal":      {path: "/v1/tasks/%s:signal", done: "signal sent", body: newSignal},
	"filter.again":     {path: "/v1/tasks:retry", field: "filter", ask: "Retry %s?", yes: "Retry all", done: "retried", body: withDependents},
	"filter.now":       {path: "/v1/tasks:update", field: "filter", ask: "Run %s now? Tasks that wait for other tasks or for a step keep waiting.", yes: "Run all now", done: "ready to run", body: asChanges(startNow)},
	"filter.priority":  {path: "/v1/tasks:update", field: "filter", ask: "Change the priority of %s?", yes: "Change all", done: "changed", body: asChanges(newPriority)},
	"filter.cancel":    {path: "/v1/tasks:cancel", field: "filter", ask: "Cancel %s? Running tasks are told to stop.", yes: "Cancel all", done: "cancelled"},
	"filter.purge":     {path: "/v1/tasks:cancel", field: "filter", ask: "Purge %s from the queue? Running tasks are not affected.", yes: "Purge", done: "purged"},
	"filter.retry":     {path: "/v1/dead:retry", field: "dead", ask: "Retry %s?", yes: "Retry all", done: "retried"},
	"schedule.pause":   {path: "/v1/schedules/%s:pause", done: "paused", undo: "schedule.resume"},
	"schedule.resume":  {path: "/v1/schedules/%s:resume", done: "resumed", undo: "schedule.pause"},
	"schedule.trigger": {path: "/v1/schedules/%s:trigger", done: "triggered"},
	"schedule.delete":  {path: "/v1/schedules/%s", method: http.MethodDelete, ask: "Delete schedule %s? Tasks that it has already submitted are not affected.", yes: "Delete", done: "deleted"},
	"cluster.transfer": {path: "/v1/cluster:transfer", field: "to", ask: "Transfer leadership to %s? No calls will fail.", yes: "Transfer leadership", done: "is now the leader"},
	"worker.drain":     {path: "/v1/workers/%s:drain", done: "receives no new tasks", undo: "worker.undrain"},
	"worker.undrain":   {path: "/v1/workers/%s:drain", body: fixed("undo", true), done: "receives tasks again", undo: "worker.drain"},
	"worker.remove":    {path: "/v1/workers/%s", method: http.MethodDelete, ask: "Remove %s? If its process is still running, it is rejected permanently.", yes: "Remove", done: "removed"},
	"batch.cancel":     {path: "/v1/batches/%s:cancel", ask: "Cancel %s? Running tasks are told to stop.", yes: "Cancel the batch", done: "cancelled"},
	"dead.retry":       {path: "/v1/dead:retry", field: "group", ask: "Retry %s in this group?", yes: "Retry all", done: "retried"},
}

var (
	withDependents = fixed("dependents", true) // which were cancelled with the task
	startNow       = fixed("delay", "0s")
)

func fixed(field string, value any) func(url.Values) map[string]any {
	return func(url.Values) map[string]any { return map[string]any{field: value} }
}

func asChanges(changes func(url.Values) map[string]any) func(url.Values) map[string]any {
	return func(form url.Values) map[string]any { return map[string]any{"changes": changes(form)} }
}

func newPriority(form url.Values) map[string]any {
	return map[string]any{"priority": strings.TrimSpace(form.Get("priority"))}
}

func newSignal(values url.Values) map[string]any {
	payload := []byte((&form{Values: values}).Text("payload"))
	body := map[string]any{"name": values.Get("signal"), "payload": payload}
	if json.Valid(payload) {
		body["content_type"] = "application/json"
	}
	return body
}

// retries reports whether an action retries tasks.
func (a action) retries() bool { return a.done == "retried" }

// many reports whether a target may stand for any number of tasks.
func (a action) many() bool { return a.field == "filter" || a.field == "dead" || a.field == "group" }

// do carries out an action, after a yes if it is one that needs a look first.
func (h *Handler) do(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, 64<<10)
	if err := r.ParseForm(); err != nil {
		h.fail(w, r, http.StatusBadRequest, "Invalid form data: "+err.Error())
		return
	}
	verb, targets, back := r.PostForm.Get("verb"), r.PostForm["target"], backTo(r.PostForm.Get("back"))
	a, ok := actions[verb]
	if !ok || len(targets) == 0 {
		h.fail(w, r, http.StatusBadRequest, "Select at least one item first.")
		return
	}
	if a.ask != "" && r.PostForm.Get("yes") == "" {
		h.confirm(w, r, verb, targets, back)
		return
	}
	if verb == "queue.resume" && r.PostForm.Get("yes") == "" && h.confirmResume(w, r, targets, back) {
		return
	}
	takeBack := h.undoOf(r, verb, targets)
	var done outcome
	for _, t := range targets {
		answer := h.ask(r, cmp.Or(a.method, http.MethodPost), strings.ReplaceAll(a.path, "%s", url.PathEscape(t)), bodyOf(verb, t, r.PostForm))
		if verb == "task.retry" && len(targets) == 1 && h.confirmAtOnce(w, r, answer, back) {
			return
		}
		done.add(t, answer, a.many())
		if answer.Status >= http.StatusInternalServerError { // nobody leads: the next one would wait in vain, too
			break
		}
	}
	if done.refused != "" {
		h.fail(w, r, done.status, done.explain(a))
		return
	}
	if verb == "task.retry" && len(targets) == 1 && done.id != targets[0] && done.id != "" { // an archived task is copied
		back, takeBack = "/ui/tasks/"+url.PathEscape(done.id), undo{}
	}
	if verb == "schedule.trigger" && done.task != "" { // what it has made can be cancelled
		takeBack = undo{Verb: "task.cancel", Targets: []string{done.task}}
	}
	if kind, _, _ := strings.Cut(verb, "."); kind == "queue" || kind == "schedule" || kind == "worker" || kind == "cluster" {
		takeBack.Said = "Done: " + strings.Join(targets, ", ") + " " + a.done + "."
	}
	to := with(with(back, "said", verb+"."+strconv.Itoa(done.count)), "after", done.index)
	if code := h.undos.keep(takeBack, back); code != "" {
		to = with(to, "undo", code)
	}
	show(w, r, to)
}

// with adds a parameter to a page's address.
func with(page, name, value string) string {
	sep := "?"
	if strings.Contains(page, "?") {
		sep = "&"
	}
	return page + sep + name + "=" + url.QueryEscape(value)
}

// outcome is what became of an action's targets.
type outcome struct {
	count   int    // tasks or other things that it has changed
	index   string // of the last change in the log
	task    string // that it has made
	id      string // of the task that it has returned
	refused string // why the first refused target was refused
	status  int    // of that answer
	others  int    // refused, too
}

func (o *outcome) add(target string, answer *httprecord.Response, many bool) {
	if answer.Status >= 300 {
		if o.refused == "" {
			o.status, o.refused = answer.Status, visible(target)+": "+refusedBecause(answer.Status, answer.Body.Bytes())
		} else {
			o.others++
		}
		return
	}
	var made struct{ Count, Task, ID string }
	_ = json.Unmarshal(answer.Body.Bytes(), &made) // most answers have neither
	n := 1
	if many {
		n, _ = strconv.Atoi(made.Count) // left out when it is none
	}
	o.count, o.index, o.task = o.count+n, answer.Header.Get("Taskraft-Index"), made.Task
	o.id = made.ID
}

// explain says what was refused, and what was done all the same.
func (o *outcome) explain(a action) string {
	text := o.refused
	if o.others > 0 {
		text += fmt.Sprintf(" (and %d more)", o.others)
	}
	if o.count > 0 {
		text += fmt.Sprintf("\nThe other %d: %s.", o.count, a.done)
	}
	return text
}

// bodyOf returns the request for one target, or nil if it has no body.
func bodyOf(verb, target string, form url.Values) map[string]any {
	a, body := actions[verb], make(map[string]any)
	if a.body != nil {
		body = a.body(form)
	}
	switch {
	case a.method == http.MethodDelete:
		return nil
	case a.field == "group":
		body["filter"], body["dependents"] = groupOf(target), true
	case a.field == "dead":
		body["filter"], body["dependents"] = deadOf(target), true
	case a.field != "":
		body[a.field] = target
	}
	if verb == "filter.purge" {
		body["reason"] = "purged"
	}
	return body
}

// groupOf reads GROUP or GROUP QUEUE. Who may act in some queues only has to name one.
func groupOf(target string) map[string]string {
	group, queue, _ := strings.Cut(target, " ")
	return map[string]string{"group": group, "queue": queue}
}

// deadOf reads a query with queue and kind, as the list of tasks has it.
func deadOf(target string) map[string]string {
	q, _ := url.ParseQuery(target) // what cannot be read is left out, and matches more: the preview has shown it
	out := make(map[string]string)
	for _, name := range []string{"queue", "group", "kind"} { // the API takes no empty ones
		if q.Has(name) {
			out[name] = q.Get(name)
		}
	}
	return out
}

// ours is a page of ours; for another address it is the first one.
func ours(s string) *url.URL {
	u, err := url.Parse(s)
	if err != nil || u.Host != "" || u.Scheme != "" || !strings.HasPrefix(u.Path, "/ui/") {
		return &url.URL{Path: "/ui/"}
	}
	return &url.URL{Path: u.Path, RawQuery: u.RawQuery}
}

// backTo is a page of ours, without the message of an earlier action.
func backTo(s string) string {
	u := ours(s)
	q := u.Query()
	for _, name := range []string{"said", "lost", "after", "undo"} {
		q.Del(name)
	}
	return (&url.URL{Path: u.Path, RawQuery: q.Encode()}).String()
}

// said is the message for VERB.COUNT; a page's address must not be able to make it
// anything else.
func said(code string) string {
	i := strings.LastIndexByte(code, '.')
	if i < 0 {
		return ""
	}
	a, ok := actions[code[:i]]
	n, err := strconv.Atoi(code[i+1:])
	switch kind, _, _ := strings.Cut(code, "."); {
	case !ok || err != nil || n < 0:
		return ""
	case kind == "task" && n > 1, kind == "dead", kind == "filter":
		return "Done: " + plural(n, "task") + " " + a.done + "."
	}
	return "Done: " + a.done + "."
}
