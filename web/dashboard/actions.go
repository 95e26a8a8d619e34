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
	path          string // with %s for the target
	targetField   string // of the body, for a value of the form
	confirmPrompt string // the question before it is done; empty: it is done at once
	confirmButton string // the text of the button then
	doneText      string // the message afterwards
	undoVerb      string // the action that takes it back, for the same targets; empty: none does

	method string // "": POST

	states []string // of the tasks that it changes; nil if its target is no task or filter

	body func(form url.Values) map[string]any // the same for each target
}

var actions = map[string]action{
	"queue.pause":      {path: "/v1/queues/%s:pause", doneText: "paused", undoVerb: "queue.resume"},
	"queue.resume":     {path: "/v1/queues/%s:resume", doneText: "resumed", undoVerb: "queue.pause"},
	"task.cancel":      {path: "/v1/tasks/%s:cancel", confirmPrompt: "Cancel %s? Running tasks are told to stop.", confirmButton: "Yes, cancel", doneText: "cancelled", undoVerb: "task.retry", states: unfinishedStates},
	"task.retry":       {path: "/v1/tasks/%s:retry", confirmPrompt: "Retry %s?", confirmButton: "Retry", doneText: "retried", body: retryBody, states: retryableStates},
	"task.now":         {path: "/v1/tasks/%s", method: http.MethodPatch, doneText: "ready to run", body: startNowBody},
	"task.priority":    {path: "/v1/tasks/%s", method: http.MethodPatch, doneText: "priority changed", body: priorityBody},
	"task.signal":      {path: "/v1/tasks/%s:signal", doneText: "signal sent", body: signalBody},
	"filter.again":     {path: "/v1/tasks:retry", targetField: "filter", confirmPrompt: "Retry %s?", confirmButton: "Retry all", doneText: "retried", body: dependentsBody},
	"filter.now":       {path: "/v1/tasks:update", targetField: "filter", confirmPrompt: "Run %s now? Tasks that wait for other tasks or for a step keep waiting.", confirmButton: "Run all now", doneText: "ready to run", body: wrapInChanges(startNowBody)},
	"filter.priority":  {path: "/v1/tasks:update", targetField: "filter", confirmPrompt: "Change the priority of %s?", confirmButton: "Change all", doneText: "changed", body: wrapInChanges(priorityBody)},
	"filter.cancel":    {path: "/v1/tasks:cancel", targetField: "filter", confirmPrompt: "Cancel %s? Running tasks are told to stop.", confirmButton: "Cancel all", doneText: "cancelled"},
	"filter.purge":     {path: "/v1/tasks:cancel", targetField: "filter", confirmPrompt: "Purge %s from the queue? Running tasks are not affected.", confirmButton: "Purge", doneText: "purged"},
	"filter.retry":     {path: "/v1/dead:retry", targetField: "dead", confirmPrompt: "Retry %s?", confirmButton: "Retry all", doneText: "retried"},
	"schedule.pause":   {path: "/v1/schedules/%s:pause", doneText: "paused", undoVerb: "schedule.resume"},
	"schedule.resume":  {path: "/v1/schedules/%s:resume", doneText: "resumed", undoVerb: "schedule.pause"},
	"schedule.trigger": {path: "/v1/schedules/%s:trigger", doneText: "triggered"},
	"schedule.delete":  {path: "/v1/schedules/%s", method: http.MethodDelete, confirmPrompt: "Delete schedule %s? Tasks that it has already submitted are not affected.", confirmButton: "Delete", doneText: "deleted"},
	"cluster.transfer": {path: "/v1/cluster:transfer", targetField: "to", confirmPrompt: "Transfer leadership to %s? No calls will fail.", confirmButton: "Transfer leadership", doneText: "is now the leader"},
	"worker.drain":     {path: "/v1/workers/%s:drain", doneText: "receives no new tasks", undoVerb: "worker.undrain"},
	"worker.undrain":   {path: "/v1/workers/%s:drain", body: constantBody("undo", true), doneText: "receives tasks again", undoVerb: "worker.drain"},
	"worker.remove":    {path: "/v1/workers/%s", method: http.MethodDelete, confirmPrompt: "Remove %s? If its process is still running, it is rejected permanently.", confirmButton: "Remove", doneText: "removed"},
	"batch.cancel":     {path: "/v1/batches/%s:cancel", confirmPrompt: "Cancel %s? Running tasks are told to stop.", confirmButton: "Cancel the batch", doneText: "cancelled"},
	"dead.retry":       {path: "/v1/dead:retry", targetField: "group", confirmPrompt: "Retry %s in this group?", confirmButton: "Retry all", doneText: "retried"},
}

var (
	dependentsBody = constantBody("dependents", true) // which were cancelled with the task
	startNowBody   = constantBody("delay", "0s")
)

func constantBody(field string, value any) func(url.Values) map[string]any {
	return func(url.Values) map[string]any { return map[string]any{field: value} }
}

func wrapInChanges(changes func(url.Values) map[string]any) func(url.Values) map[string]any {
	return func(form url.Values) map[string]any { return map[string]any{"changes": changes(form)} }
}

func priorityBody(form url.Values) map[string]any {
	return map[string]any{"priority": strings.TrimSpace(form.Get("priority"))}
}

func signalBody(values url.Values) map[string]any {
	payload := []byte((&form{Values: values}).Text("payload"))
	body := map[string]any{"name": values.Get("signal"), "payload": payload}
	if json.Valid(payload) {
		body["content_type"] = "application/json"
	}
	return body
}

// isRetry reports whether an action retries tasks.
func (a action) isRetry() bool { return a.doneText == "retried" }

// isBulk reports whether a target may stand for any number of tasks.
func (a action) isBulk() bool {
	return a.targetField == "filter" || a.targetField == "dead" || a.targetField == "group"
}

// handleAction carries out an action, after a yes if it is one that needs a look first.
func (h *Handler) handleAction(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, 64<<10)
	if err := r.ParseForm(); err != nil {
		h.showError(w, r, http.StatusBadRequest, "Invalid form data: "+err.Error())
		return
	}
	verb, targets, back := r.PostForm.Get("verb"), r.PostForm["target"], returnURL(r.PostForm.Get("back"))
	a, ok := actions[verb]
	if !ok || len(targets) == 0 {
		h.showError(w, r, http.StatusBadRequest, "Select at least one item first.")
		return
	}
	if a.confirmPrompt != "" && r.PostForm.Get("yes") == "" {
		h.showConfirmation(w, r, verb, targets, back)
		return
	}
	if verb == "queue.resume" && r.PostForm.Get("yes") == "" && h.confirmResume(w, r, targets, back) {
		return
	}
	undo := h.prepareUndo(r, verb, targets)
	var result actionResult
	for _, t := range targets {
		resp := h.callAPI(r, cmp.Or(a.method, http.MethodPost), strings.ReplaceAll(a.path, "%s", url.PathEscape(t)), actionBody(verb, t, r.PostForm))
		if verb == "task.retry" && len(targets) == 1 && h.confirmAtOnce(w, r, resp, back) {
			return
		}
		result.add(t, resp, a.isBulk())
		if resp.Status >= http.StatusInternalServerError { // nobody leads: the next one would wait in vain, too
			break
		}
	}
	if result.firstError != "" {
		h.showError(w, r, result.status, result.errorMessage(a))
		return
	}
	if verb == "task.retry" && len(targets) == 1 && result.returnedID != targets[0] && result.returnedID != "" { // an archived task is copied
		back, undo = "/ui/tasks/"+url.PathEscape(result.returnedID), undoAction{}
	}
	if verb == "schedule.trigger" && result.createdTask != "" { // what it has made can be cancelled
		undo = undoAction{Verb: "task.cancel", Targets: []string{result.createdTask}}
	}
	if kind, _, _ := strings.Cut(verb, "."); kind == "queue" || kind == "schedule" || kind == "worker" || kind == "cluster" {
		undo.Said = "Done: " + strings.Join(targets, ", ") + " " + a.doneText + "."
	}
	to := withParam(withParam(back, "said", verb+"."+strconv.Itoa(result.count)), "after", result.index)
	if code := h.undos.put(undo, back); code != "" {
		to = withParam(to, "undo", code)
	}
	redirect(w, r, to)
}

// withParam adds a parameter to a page's address.
func withParam(page, name, value string) string {
	sep := "?"
	if strings.Contains(page, "?") {
		sep = "&"
	}
	return page + sep + name + "=" + url.QueryEscape(value)
}

// actionResult is what became of an action's targets.
type actionResult struct {
	count       int    // tasks or other things that it has changed
	index       string // of the last change in the log
	createdTask string // that it has made
	returnedID  string // of the task that it has returned
	firstError  string // why the first refused target was refused
	status      int    // of that answer
	otherErrors int    // refused, too
}

func (o *actionResult) add(target string, resp *httprecord.Response, isBulk bool) {
	if resp.Status >= 300 {
		if o.firstError == "" {
			o.status, o.firstError = resp.Status, revealInvisible(target)+": "+apiErrorText(resp.Status, resp.Body.Bytes())
		} else {
			o.otherErrors++
		}
		return
	}
	var fields struct{ Count, Task, ID string }
	_ = json.Unmarshal(resp.Body.Bytes(), &fields) // most answers have neither
	n := 1
	if isBulk {
		n, _ = strconv.Atoi(fields.Count) // left out when it is none
	}
	o.count, o.index, o.createdTask = o.count+n, resp.Header.Get("Taskraft-Index"), fields.Task
	o.returnedID = fields.ID
}

// errorMessage says what was refused, and what was done all the same.
func (o *actionResult) errorMessage(a action) string {
	text := o.firstError
	if o.otherErrors > 0 {
		text += fmt.Sprintf(" (and %d more)", o.otherErrors)
	}
	if o.count > 0 {
		text += fmt.Sprintf("\nThe other %d: %s.", o.count, a.doneText)
	}
	return text
}

// actionBody returns the request for one target, or nil if it has no body.
func actionBody(verb, target string, form url.Values) map[string]any {
	a, body := actions[verb], make(map[string]any)
	if a.body != nil {
		body = a.body(form)
	}
	switch {
	case a.method == http.MethodDelete:
		return nil
	case a.targetField == "group":
		body["filter"], body["dependents"] = parseGroupTarget(target), true
	case a.targetField == "dead":
		body["filter"], body["dependents"] = parseDeadTarget(target), true
	case a.targetField != "":
		body[a.targetField] = target
	}
	if verb == "filter.purge" {
		body["reason"] = "purged"
	}
	return body
}

// parseGroupTarget reads GROUP or GROUP QUEUE. Who may act in some queues only has to name one.
func parseGroupTarget(target string) map[string]string {
	group, queue, _ := strings.Cut(target, " ")
	return map[string]string{"group": group, "queue": queue}
}

// parseDeadTarget reads a query with queue and kind, as the list of tasks has it.
func parseDeadTarget(target string) map[string]string {
	q, _ := url.ParseQuery(target) // what cannot be read is left out, and matches more: the preview has shown it
	out := make(map[string]string)
	for _, name := range []string{"queue", "group", "kind"} { // the API takes no empty ones
		if q.Has(name) {
			out[name] = q.Get(name)
		}
	}
	return out
}

// parseLocalURL is a page of ours; for another address it is the first one.
func parseLocalURL(s string) *url.URL {
	u, err := url.Parse(s)
	if err != nil || u.Host != "" || u.Scheme != "" || !strings.HasPrefix(u.Path, "/ui/") {
		return &url.URL{Path: "/ui/"}
	}
	return &url.URL{Path: u.Path, RawQuery: u.RawQuery}
}

// returnURL is a page of ours, without the message of an earlier action.
func returnURL(s string) string {
	u := parseLocalURL(s)
	q := u.Query()
	for _, name := range []string{"said", "lost", "after", "undo"} {
		q.Del(name)
	}
	return (&url.URL{Path: u.Path, RawQuery: q.Encode()}).String()
}

// doneMessage is the message for VERB.COUNT; a page's address must not be able to make it
// anything else.
func doneMessage(code string) string {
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
		return "Done: " + plural(n, "task") + " " + a.doneText + "."
	}
	return "Done: " + a.doneText + "."
}
