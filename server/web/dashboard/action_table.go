package dashboard

import (
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// action describes an operation that a button can request, and the API call that performs it.
type action struct {
	method string // the HTTP method; "" means POST
	path   string // the API path, with %s for the target
	// targetField is the field of the request's body that holds the target, if the path does not.
	targetField string
	body        func(f *form) map[string]any // builds the other fields; may be nil

	// subject is the type of the targets, and aspects lists the parts of a target's revision that must be
	// as the page has shown them. Both are nil if only a preview binds the action.
	subject *subject
	aspects []string
	// preview is set for an action whose confirmation page shows the affected tasks.
	preview taskraftv1.TaskAction
	// filterPrefix turns a target into the filter of the preview, if the target is no task and no filter.
	filterPrefix string

	prompt string // the question and its explanation, with %s for the targets
	button string // the label of the button that confirms
	// isImmediate is set if the action needs no confirmation, unless it has a warning.
	isImmediate bool
	// warning returns a consequence that depends on the target's state, or "". It may be nil.
	warning func(h *Handler, r *http.Request, f *form, target string) string

	doneText string // completes the message after success
	// undo returns the fields of the form that restores a target, apart from the target itself. before is
	// its earlier revision, and after its record from the API's response. undo may be nil, or return nil.
	undo func(before revision, after proto.Message) url.Values
}

const (
	cancelPrompt = "Cancel %s? Running tasks are told to stop, and open sagas compensate."

	actionCancel = taskraftv1.TaskAction_ACTION_CANCEL
	actionKill   = taskraftv1.TaskAction_ACTION_KILL
	actionRetry  = taskraftv1.TaskAction_ACTION_RETRY
	actionUpdate = taskraftv1.TaskAction_ACTION_UPDATE
)

// actions has every action, by the value of the form field "verb".
var actions = map[string]*action{
	"task.cancel": {
		path: "/v1/tasks/%s:cancel", subject: taskSubject, aspects: []string{aspectGeneration, aspectQueue}, preview: actionCancel,
		prompt: cancelPrompt, button: "Yes, cancel", doneText: "cancelled",
	},
	"task.kill": {
		path: "/v1/tasks/%s:kill", subject: taskSubject, aspects: []string{aspectGeneration, aspectQueue}, preview: actionKill,
		prompt: "Stop %s without compensating? It becomes DEAD, and can be retried.", button: "Yes, stop", doneText: "stopped",
	},
	"task.retry": {
		path: "/v1/tasks/%s:retry", body: retryBody, subject: taskSubject, aspects: []string{aspectGeneration}, preview: actionRetry,
		prompt: "Retry %s?", button: "Retry", warning: (*Handler).warnOfRepeatedSteps, doneText: "retried",
	},
	"task.now": {
		method: http.MethodPatch, path: "/v1/tasks/%s", body: startNowBody, subject: taskSubject, aspects: []string{aspectGeneration, aspectQueue},
		prompt: "Run %s now?", button: "Run now", isImmediate: true, doneText: "set to start now",
	},
	"task.priority": {
		method: http.MethodPatch, path: "/v1/tasks/%s", body: priorityBody, subject: taskSubject, aspects: []string{aspectGeneration, aspectPriority},
		prompt: "Change the priority of %s?", button: "Set priority", isImmediate: true, doneText: "given the new priority",
	},
	"task.signal": {
		path: "/v1/tasks/%s:signal", body: signalBody, subject: taskSubject, aspects: []string{aspectGeneration, aspectWait},
		prompt: "Send the signal to %s?", button: "Send signal", isImmediate: true, doneText: "signalled",
	},

	"filter.retry": {
		path: "/v1/tasks:retry", targetField: "filter", body: constantBody("dependents", true), preview: actionRetry,
		prompt: "Retry %s?", button: "Retry all", doneText: "retried",
	},
	"filter.now": {
		path: "/v1/tasks:update", targetField: "filter", body: bulkUpdateBody(startNowBody), preview: actionUpdate,
		prompt: "Run %s now?", button: "Run all now", doneText: "set to start now",
	},
	"filter.priority": {
		path: "/v1/tasks:update", targetField: "filter", body: bulkUpdateBody(priorityBody), preview: actionUpdate,
		prompt: "Change the priority of %s?", button: "Change all", doneText: "given the new priority",
	},
	"filter.cancel": {
		path: "/v1/tasks:cancel", targetField: "filter", preview: actionCancel,
		prompt: cancelPrompt, button: "Cancel all", doneText: "cancelled",
	},
	"filter.purge": {
		path: "/v1/tasks:cancel", targetField: "filter", body: constantBody("reason", "purged"), preview: actionCancel,
		prompt: "Purge %s from the queue? They are cancelled, and open sagas compensate.", button: "Purge", doneText: "purged",
	},
	"batch.cancel": {
		path: "/v1/batches/%s:cancel", preview: actionCancel, filterPrefix: "batch=",
		prompt: cancelPrompt, button: "Cancel the batch", doneText: "cancelled",
	},

	"queue.pause": {
		path: "/v1/queues/%s:pause", body: pauseBody, subject: queueSubject, aspects: []string{aspectPause},
		prompt: "Pause %s?", button: "Pause", isImmediate: true, doneText: "paused", undo: undoQueuePause,
	},
	"queue.resume": {
		path: "/v1/queues/%s:resume", subject: queueSubject, aspects: []string{aspectPause, aspectPauseTime, aspectHold},
		prompt: "Resume %s?", button: "Resume", isImmediate: true, warning: (*Handler).warnOfExpiries, doneText: "resumed", undo: undoQueueResume,
	},

	"schedule.pause": {
		path: "/v1/schedules/%s:pause", subject: scheduleSubject, aspects: []string{aspectVersion},
		prompt: "Pause %s?", button: "Pause", isImmediate: true, doneText: "paused", undo: undoWith("schedule.resume"),
	},
	"schedule.resume": {
		path: "/v1/schedules/%s:resume", subject: scheduleSubject, aspects: []string{aspectVersion},
		prompt: "Resume %s?", button: "Resume", isImmediate: true, doneText: "resumed", undo: undoWith("schedule.pause"),
	},
	"schedule.trigger": {
		path: "/v1/schedules/%s:trigger", subject: scheduleSubject, aspects: []string{aspectVersion},
		prompt: "Run %s now?", button: "Run now", isImmediate: true, doneText: "triggered",
	},
	"schedule.delete": {
		method: http.MethodDelete, path: "/v1/schedules/%s", subject: scheduleSubject, aspects: []string{aspectVersion},
		prompt: "Delete %s? Tasks that it has already submitted are not affected.", button: "Delete",
		warning: (*Handler).warnOfDeclaration, doneText: "deleted",
	},

	"worker.drain": {
		path: "/v1/workers/%s:drain", subject: workerSubject, aspects: []string{aspectDrain},
		prompt: "Drain %s?", button: "Drain", isImmediate: true, doneText: "receives no new tasks", undo: undoWith("worker.undrain"),
	},
	"worker.undrain": {
		path: "/v1/workers/%s:drain", body: constantBody("undo", true), subject: workerSubject, aspects: []string{aspectDrain},
		prompt: "Undo the drain of %s?", button: "Undo drain", isImmediate: true, doneText: "receives tasks again", undo: undoWith("worker.drain"),
	},
	"worker.remove": {
		method: http.MethodDelete, path: "/v1/workers/%s", subject: workerSubject, aspects: []string{aspectProcess},
		prompt: "Remove %s? If its process is still running, it is rejected permanently.", button: "Remove",
		warning: (*Handler).warnOfRunningTasks, doneText: "removed",
	},

	"cluster.transfer": {
		path: "/v1/cluster:transfer", targetField: "to", subject: masterSubject, aspects: []string{aspectLeader},
		prompt: "Transfer leadership to %s? No calls will fail.", button: "Transfer leadership", doneText: "is now the leader", undo: undoTransfer,
	},
}

// Verbs returns the names of all actions that a button can post to /ui/do, sorted.
func Verbs() []string { return slices.Sorted(maps.Keys(actions)) }

// actionParams lists the form fields that an action's body may use.
var actionParams = []string{"priority", "from_step", "at_once", "signal", "payload", "until"}

var startNowBody = constantBody("delay", "0s")

func constantBody(field string, value any) func(*form) map[string]any {
	return func(*form) map[string]any { return map[string]any{field: value} }
}

func bulkUpdateBody(changes func(*form) map[string]any) func(*form) map[string]any {
	return func(f *form) map[string]any { return map[string]any{"changes": changes(f)} }
}

func priorityBody(f *form) map[string]any {
	return map[string]any{"priority": strings.TrimSpace(f.Get("priority"))}
}

func pauseBody(f *form) map[string]any {
	if !f.Has("until") {
		return make(map[string]any)
	}
	return map[string]any{"until": f.Get("until")}
}

// signalBody gives the answer to a wait the request id of that wait. Of two users who answer it at the same
// moment, the state machine then accepts only one.
func signalBody(f *form) map[string]any {
	payload := []byte(f.Text("payload"))
	body := map[string]any{"name": f.Get("signal"), "payload": payload}
	if json.Valid(payload) {
		body["content_type"] = "application/json"
	}
	if wait := parseRevision(f.Get("seen")).Get(aspectWait + f.Get("signal")); wait != "" {
		body["request_id"] = "wait-" + wait
	}
	return body
}

// retryBody returns the request body for the retry of one task, which may start at a step.
func retryBody(f *form) map[string]any {
	body := map[string]any{"dependents": true}
	if step := f.Get("from_step"); step != "" {
		body["from_step"] = step
	}
	if f.Get("at_once") != "" {
		body["at_once"] = true
	}
	return body
}
