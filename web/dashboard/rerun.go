package dashboard

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/calls/httprecord"
	"github.com/taskraft/taskraft/internal/command/cmdpayload"
	"github.com/taskraft/taskraft/internal/input/quantity"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// rerunForm edits a finished task and runs it again.
type rerunForm struct {
	*form
	Task *taskraftv1.Task
}

// Copies reports whether the form submits a new task, because this one cannot be retried.
func (f *rerunForm) Copies() bool {
	return f.Task.GetState() == taskraftv1.TaskState_SUCCEEDED
}

// Opaque reports whether the payload is none that a text area can hold. It stays as it is.
func (f *rerunForm) Opaque() bool { return opaque(f.Task.GetSpec()) }

func (f *rerunForm) title() string { return fmt.Sprint("Edit and rerun task ", f.Task.GetId()) }

// typedOptions are a task's options as the form first shows them.
func typedOptions(s *taskraftv1.TaskSpec) url.Values {
	return url.Values{
		"queue": {s.GetQueue()}, "priority": {strconv.Itoa(int(s.GetPriority()))},
		"timeout": {quantity.FormatDuration(s.GetTimeout().AsDuration())}, "max_attempts": {strconv.Itoa(int(s.GetMaxAttempts()))},
	}
}

func (h *Handler) rerunForm(r *http.Request) (string, any, error) {
	t, err := h.taskNow(r.Context(), taskID(r))
	if err != nil {
		return "", nil, err
	}
	f := &rerunForm{&form{Values: typedOptions(t.GetSpec())}, t}
	if !f.Opaque() {
		f.Set("payload", string(t.GetSpec().GetPayload()))
	}
	return f.title(), f, nil
}

// rerun retries the task with the fields that were changed, or submits a copy.
func (h *Handler) rerun(w http.ResponseWriter, r *http.Request) {
	typed, ok := h.posted(w, r, 4<<20)
	if !ok {
		return
	}
	t, err := h.taskNow(r.Context(), taskID(r))
	if err != nil {
		status, detail := problemOf(err)
		h.fail(w, r, status, detail)
		return
	}
	f := &rerunForm{typed, t}
	path, body := f.request()
	if f.Bad() {
		h.again(w, r, http.StatusUnprocessableEntity, "rerun", f.title(), f)
		return
	}
	var answer *httprecord.Response
	if f.Copies() {
		answer = h.copyBlobs(r, t, f.word("queue"))
	}
	if answer == nil {
		answer = h.ask(r, http.MethodPost, path, body)
	}
	var task struct{ ID string }
	if answer.Status >= 300 || json.Unmarshal(answer.Body.Bytes(), &task) != nil {
		f.refused(answer)
		h.again(w, r, answer.Status, "rerun", f.title(), f)
		return
	}
	show(w, r, with("/ui/tasks/"+url.PathEscape(task.ID), "after", answer.Header.Get("Taskraft-Index")))
}

func (f *rerunForm) request() (path string, body map[string]any) {
	spec, options := f.Task.GetSpec(), make(map[string]any)
	for name, was := range typedOptions(spec) {
		if v := f.word(name); v != "" && (v != was[0] || f.Copies()) {
			options[name] = v
		}
	}
	payload := spec.GetPayload()
	if !f.Opaque() {
		payload = []byte(f.Text("payload"))
	}
	if json.Valid(spec.GetPayload()) && !json.Valid(payload) {
		f.wrong("payload", "The payload was JSON, and this is not valid JSON.")
	}
	if f.Copies() {
		if p, err := cmdpayload.Parse(payload); err == nil && spec.GetKind() == fsm.KindCommand && len(p.Files)+len(p.Return) > 0 && len(spec.GetAttachments()) == 0 {
			f.wrong("payload", "The cluster no longer has the files of this task. Use taskraft run again.")
		}
		body = copiedOptions(spec, payload)
		maps.Copy(body, options)
		return "/v1/tasks", body
	}
	body = withDependents(nil)
	if len(options) > 0 {
		body["changes"] = options
	}
	if !bytes.Equal(payload, spec.GetPayload()) {
		body["payload"] = payload
	}
	return fmt.Sprintf("/v1/tasks/%d:retry", f.Task.GetId()), body
}

// notCopied are the options that identify a task or tie it to others. retain is among them because the record does
// not show whether it came from the queue, and setting it would keep the copy out of the archive.
var notCopied = []string{
	"request_id", "unique_key", "unique_until", "after", "after_policy", "on_success", "on_dead", "broadcast", "traceparent", "tracestate", "retain",
}

// copiedOptions returns the options of a task's copy that the form does not show, as the API's JSON.
func copiedOptions(spec *taskraftv1.TaskSpec, payload []byte) (options map[string]any) {
	spec = proto.CloneOf(spec)
	spec.Payload = payload
	text, _ := protojson.MarshalOptions{UseProtoNames: true}.Marshal(spec) // it was read from the API
	_ = json.Unmarshal(text, &options)
	typed := typedOptions(spec)
	maps.DeleteFunc(options, func(name string, _ any) bool { return typed.Has(name) || slices.Contains(notCopied, name) })
	return options
}
