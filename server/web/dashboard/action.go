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

// action describes an operation that a form can request, and the API call that performs it.
type action struct {
	path          string // the API path, with %s for the target
	targetField   string // the field of the request body that holds the target, if any
	confirmPrompt string // with %s for the targets; "" if no confirmation is needed
	confirmButton string // the label of the button that confirms
	doneText      string // the message after success
	undoVerb      string // the action that reverses this one for the same targets, if any

	method string // the HTTP method; "" means POST

	// states lists the task states that the action applies to. It is nil unless the action's
	// targets are task ids.
	states []string

	body func(form url.Values) map[string]any // builds the fields that all targets share; may be nil
}

var actions = map[string]action{
	"queue.pause":      {path: "/v1/queues/%s:pause", doneText: "paused", undoVerb: "queue.resume"},
	"queue.resume":     {path: "/v1/queues/%s:resume", doneText: "resumed", undoVerb: "queue.pause"},
	"task.cancel":      {path: "/v1/tasks/%s:cancel", confirmPrompt: "Cancel %s? Running tasks are told to stop, and open sagas compensate.", confirmButton: "Yes, cancel", doneText: "cancelled", undoVerb: "task.retry", states: unfinishedStates},
	"task.kill":        {path: "/v1/tasks/%s:kill", confirmPrompt: "Stop %s without compensating? It becomes DEAD, and can be retried.", confirmButton: "Yes, stop", doneText: "stopped", states: unfinishedStates},
	"task.retry":       {path: "/v1/tasks/%s:retry", confirmPrompt: "Retry %s?", confirmButton: "Retry", doneText: "retried", body: retryBody, states: retryableStates},
	"task.now":         {path: "/v1/tasks/%s", method: http.MethodPatch, doneText: "ready to run", body: startNowBody},
	"task.priority":    {path: "/v1/tasks/%s", method: http.MethodPatch, doneText: "priority changed", body: priorityBody},
	"task.signal":      {path: "/v1/tasks/%s:signal", doneText: "signal sent", body: signalBody},
	"filter.again":     {path: "/v1/tasks:retry", targetField: "filter", confirmPrompt: "Retry %s?", confirmButton: "Retry all", doneText: "retried", body: dependentsBody},
	"filter.now":       {path: "/v1/tasks:update", targetField: "filter", confirmPrompt: "Run %s now? Tasks that wait for other tasks or for a step keep waiting.", confirmButton: "Run all now", doneText: "ready to run", body: bulkUpdateBody(startNowBody)},
	"filter.priority":  {path: "/v1/tasks:update", targetField: "filter", confirmPrompt: "Change the priority of %s?", confirmButton: "Change all", doneText: "changed", body: bulkUpdateBody(priorityBody)},
	"filter.cancel":    {path: "/v1/tasks:cancel", targetField: "filter", confirmPrompt: "Cancel %s? Running tasks are told to stop, and open sagas compensate.", confirmButton: "Cancel all", doneText: "cancelled"},
	"filter.purge":     {path: "/v1/tasks:cancel", targetField: "filter", confirmPrompt: "Purge %s from the queue? Running tasks are not affected. Open sagas compensate.", confirmButton: "Purge", doneText: "purged"},
	"filter.retry":     {path: "/v1/dead:retry", targetField: "dead", confirmPrompt: "Retry %s?", confirmButton: "Retry all", doneText: "retried"},
	"schedule.pause":   {path: "/v1/schedules/%s:pause", doneText: "paused", undoVerb: "schedule.resume"},
	"schedule.resume":  {path: "/v1/schedules/%s:resume", doneText: "resumed", undoVerb: "schedule.pause"},
	"schedule.trigger": {path: "/v1/schedules/%s:trigger", doneText: "triggered"},
	"schedule.delete":  {path: "/v1/schedules/%s", method: http.MethodDelete, confirmPrompt: "Delete schedule %s? Tasks that it has already submitted are not affected.", confirmButton: "Delete", doneText: "deleted"},
	"cluster.transfer": {path: "/v1/cluster:transfer", targetField: "to", confirmPrompt: "Transfer leadership to %s? No calls will fail.", confirmButton: "Transfer leadership", doneText: "is now the leader"},
	"worker.drain":     {path: "/v1/workers/%s:drain", doneText: "receives no new tasks", undoVerb: "worker.undrain"},
	"worker.undrain":   {path: "/v1/workers/%s:drain", body: constantBody("undo", true), doneText: "receives tasks again", undoVerb: "worker.drain"},
	"worker.remove":    {path: "/v1/workers/%s", method: http.MethodDelete, confirmPrompt: "Remove %s? If its process is still running, it is rejected permanently.", confirmButton: "Remove", doneText: "removed"},
	"batch.cancel":     {path: "/v1/batches/%s:cancel", confirmPrompt: "Cancel %s? Running tasks are told to stop, and open sagas compensate.", confirmButton: "Cancel the batch", doneText: "cancelled"},
	"dead.retry":       {path: "/v1/dead:retry", targetField: "group", confirmPrompt: "Retry %s in this group?", confirmButton: "Retry all", doneText: "retried"},
}

var (
	// dependentsBody builds the body of a retry request that also retries the dependents that were
	// cancelled with the task.
	dependentsBody = constantBody("dependents", true)
	startNowBody   = constantBody("delay", "0s")
)

func constantBody(field string, value any) func(url.Values) map[string]any {
	return func(url.Values) map[string]any { return map[string]any{field: value} }
}

func bulkUpdateBody(changes func(url.Values) map[string]any) func(url.Values) map[string]any {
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

// isBulk reports whether a target of the action is a filter, which may match any number of tasks.
func (a action) isBulk() bool {
	return a.targetField == "filter" || a.targetField == "dead" || a.targetField == "group"
}

// handleAction performs the action that a form has posted, and redirects back. If the action needs
// a confirmation and has none yet, it shows the confirmation page instead.
func (h *Handler) handleAction(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, 64<<10)
	if err := r.ParseForm(); err != nil {
		h.showError(w, r, http.StatusBadRequest, "Invalid form data: "+err.Error())
		return
	}
	verb := r.PostForm.Get("verb")
	targets := r.PostForm["target"]
	back := returnURL(r.PostForm.Get("back"))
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
		if verb == "task.retry" && len(targets) == 1 && h.confirmForcedRetry(w, r, resp, back) {
			return
		}
		result.add(t, resp, a.isBulk())
		if resp.Status >= http.StatusInternalServerError { // probably no leader, so the remaining targets would time out too
			break
		}
	}
	if result.firstError != "" {
		h.showError(w, r, result.status, result.errorMessage(a))
		return
	}
	if verb == "task.retry" && len(targets) == 1 && result.returnedID != targets[0] && result.returnedID != "" { // retrying an archived task creates a copy
		back = "/ui/tasks/" + url.PathEscape(result.returnedID)
		undo = undoAction{}
	}
	if verb == "schedule.trigger" && result.createdTask != "" { // undo cancels the task that the trigger has created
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

// withParam appends a query parameter to a URL.
func withParam(page, name, value string) string {
	sep := "?"
	if strings.Contains(page, "?") {
		sep = "&"
	}
	return page + sep + name + "=" + url.QueryEscape(value)
}

// actionResult accumulates the API's responses for the targets of an action.
type actionResult struct {
	count       int    // the number of tasks or other objects changed
	index       string // the log index of the last change
	createdTask string // the id of the task that the action has created
	returnedID  string // the id of the task in the last response
	firstError  string // the error of the first target that failed
	status      int    // the HTTP status of firstError
	otherErrors int    // the number of further targets that failed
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
	// The fields are optional, and most responses have none of them, so ignore a decoding error.
	_ = json.Unmarshal(resp.Body.Bytes(), &fields)
	n := 1
	if isBulk {
		n, _ = strconv.Atoi(fields.Count) // the response omits a count of 0
	}
	o.count += n
	o.index = resp.Header.Get("Taskraft-Index")
	o.createdTask = fields.Task
	o.returnedID = fields.ID
}

// errorMessage describes the first failure, and how many other targets failed and succeeded.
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

// actionBody returns the request body for one target, or nil if the request has no body.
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

// parseGroupTarget converts a target of the form "GROUP" or "GROUP QUEUE" to an API filter. A
// viewer who may operate only some queues must name the queue.
func parseGroupTarget(target string) map[string]string {
	group, queue, _ := strings.Cut(target, " ")
	return map[string]string{"group": group, "queue": queue}
}

// parseDeadTarget converts a target that is a URL query with queue, group and kind, as in the task
// list, to an API filter.
func parseDeadTarget(target string) map[string]string {
	// Ignore malformed parameters. That makes the filter match more tasks, but is safe because the
	// confirmation page has parsed the target the same way, and has shown the user those matches.
	q, _ := url.ParseQuery(target)
	out := make(map[string]string)
	for _, name := range []string{"queue", "group", "kind"} { // the API rejects empty fields
		if q.Has(name) {
			out[name] = q.Get(name)
		}
	}
	return out
}

// parseLocalURL parses the URL of a dashboard page. For any other URL it returns the overview,
// which prevents open redirects.
func parseLocalURL(s string) *url.URL {
	u, err := url.Parse(s)
	if err != nil || u.Host != "" || u.Scheme != "" || !strings.HasPrefix(u.Path, "/ui/") {
		return &url.URL{Path: "/ui/"}
	}
	return &url.URL{Path: u.Path, RawQuery: u.RawQuery}
}

// returnURL returns the dashboard URL to return to after an action, without the parameters of an
// earlier action's message.
func returnURL(s string) string {
	u := parseLocalURL(s)
	q := u.Query()
	for _, name := range []string{"said", "lost", "after", "undo"} {
		q.Del(name)
	}
	return (&url.URL{Path: u.Path, RawQuery: q.Encode()}).String()
}

// doneMessage returns the success message for a code of the form VERB.COUNT, or "" for an invalid
// code. The URL carries a code instead of the text, so that a crafted link cannot display arbitrary
// text.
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
