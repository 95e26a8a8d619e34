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
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/calls/httprecord"
	"github.com/taskraft/taskraft/internal/command/cmdpayload"
	"github.com/taskraft/taskraft/internal/input/quantity"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// rerunForm is the form that edits a finished task and runs it again.
type rerunForm struct {
	*form
	Task *taskraftv1.Task
}

// Copies reports whether the form submits a new task, because its task had succeeded when the form was
// opened, and so cannot be retried.
func (f *rerunForm) Copies() bool {
	return parseRevision(f.Get("seen")).Get(aspectOutcome) == taskraftv1.TaskState_SUCCEEDED.String()
}

// Opaque reports whether the payload cannot be edited in a text area. Such a payload stays
// unchanged.
func (f *rerunForm) Opaque() bool { return hasOpaquePayload(f.Task.GetSpec()) }

// maxRerunSteps limits how many steps the form offers to run again from.
const maxRerunSteps = 100

// StepNames returns the first steps and child tasks of a workflow that a retry can run again from.
func (f *rerunForm) StepNames() (names []string) {
	for _, s := range f.Task.GetSteps() {
		hasEffect := s.GetKind() == taskraftv1.StepKind_STEP_RUN || s.GetKind() == taskraftv1.StepKind_STEP_CALL
		if hasEffect && len(names) < maxRerunSteps {
			names = append(names, s.GetName())
		}
	}
	return names
}

// HasSteps reports whether the form asks which steps of a workflow to keep.
func (f *rerunForm) HasSteps() bool {
	return !f.Copies() && len(f.Task.GetSteps())+len(f.Task.GetWaits()) > 0
}

func (f *rerunForm) title() string { return fmt.Sprint("Edit and rerun task ", f.Task.GetId()) }

// rerunFormValues returns a task's options as the initial values of the form.
func rerunFormValues(s *taskraftv1.TaskSpec) url.Values {
	return url.Values{
		"queue": {s.GetQueue()}, "priority": {strconv.Itoa(int(s.GetPriority()))},
		"timeout": {quantity.FormatDuration(s.GetTimeout().AsDuration())}, "max_attempts": {strconv.Itoa(int(s.GetMaxAttempts()))},
	}
}

func (h *Handler) loadRerunForm(r *http.Request) (string, any, error) {
	t, err := h.getTask(r.Context(), pathTaskID(r))
	if err != nil {
		return "", nil, err
	}
	f := &rerunForm{&form{Values: rerunFormValues(t.GetSpec())}, t}
	f.Set("seen", formatRevision(t))
	if timeout := r.URL.Query().Get("timeout"); timeout != "" {
		f.Set("timeout", timeout)
	}
	if !f.Opaque() {
		f.Set("payload", string(t.GetSpec().GetPayload()))
	}
	return f.title(), f, nil
}

// handleRerun retries the task with the edited fields, or submits a copy of it.
func (h *Handler) handleRerun(w http.ResponseWriter, r *http.Request) {
	typed, ok := h.parsePostedForm(w, r, 4<<20)
	if !ok {
		return
	}
	t, err := h.getTask(r.Context(), pathTaskID(r))
	if err != nil {
		status, detail := errorStatus(err)
		h.showError(w, r, status, detail)
		return
	}
	f := &rerunForm{typed, t}
	path, body := f.buildRequest()
	if f.Bad() {
		h.redisplayForm(w, r, http.StatusUnprocessableEntity, "rerun", f.title(), f)
		return
	}
	var resp *httprecord.Response
	if f.Copies() {
		resp = h.copyBlobs(r, t, f.trimmed("queue"))
	}
	id := strconv.FormatUint(t.GetId(), 10)
	if resp == nil {
		check := h.unchanged(r, taskSubject, id, f.Get("seen"), aspectGeneration, aspectOutcome)
		resp = h.perform(r, typed, check, apiCall{http.MethodPost, path, body})[0]
	}
	if resp.Status >= 300 {
		f.setAPIError(resp)
		if errorReason(resp) == reason.StepsRecorded {
			f.Why = ""
			f.setError("steps", "The recorded steps have results of the old payload. Choose which of them to keep.")
		}
		h.redisplayForm(w, r, resp.Status, "rerun", f.title(), f)
		return
	}
	text := "Done: task " + id + " retried."
	if copied := new(taskraftv1.SubmitTaskResponse); f.Copies() && decodeResponse(resp, copied) {
		text = fmt.Sprintf("Done: task %d submitted as a copy of task %s.", copied.GetId(), id)
		id = strconv.FormatUint(copied.GetId(), 10)
	}
	h.showOutcome(w, r, typed, "/ui/tasks/"+id, logIndex(resp), outcome{Text: text})
}

func (f *rerunForm) buildRequest() (path string, body map[string]any) {
	spec, options := f.Task.GetSpec(), make(map[string]any)
	for name, original := range rerunFormValues(spec) {
		if v := f.trimmed(name); v != "" && (v != original[0] || f.Copies()) {
			options[name] = v
		}
	}
	payload := spec.GetPayload()
	if !f.Opaque() {
		payload = []byte(f.Text("payload"))
	}
	if json.Valid(spec.GetPayload()) && !json.Valid(payload) {
		f.setError("payload", "The payload was JSON, and this is not valid JSON.")
	}
	if f.Copies() {
		if p, err := cmdpayload.Parse(payload); err == nil && spec.GetKind() == fsm.KindCommand && len(p.Files)+len(p.Return) > 0 && len(spec.GetAttachments()) == 0 {
			f.setError("payload", "The cluster no longer has the files of this task. Use taskraft run again.")
		}
		body = copiedOptions(spec, payload)
		maps.Copy(body, options)
		return "/v1/tasks", body
	}
	body = map[string]any{"dependents": true}
	if len(options) > 0 {
		body["changes"] = options
	}
	if !bytes.Equal(payload, spec.GetPayload()) {
		body["payload"] = payload
	}
	if step, isFrom := strings.CutPrefix(f.Get("steps"), "from:"); isFrom {
		body["from_step"] = step
	} else if f.Get("steps") != "" {
		body["keep_steps"] = f.Get("steps") == "keep"
	}
	return fmt.Sprintf("/v1/tasks/%d:retry", f.Task.GetId()), body
}

// uncopiedOptions are the options that a copy of a task does not inherit. Most of them identify the
// task or tie it to other tasks.
//
// The option "retain" is omitted for another reason. A stored task does not show whether it has set
// that option itself or got the value from its queue, and setting it explicitly would keep the copy
// out of the archive.
var uncopiedOptions = []string{
	"request_id", "unique_key", "unique_until", "after", "after_policy", "on_success", "on_dead", "follow_up", "broadcast", "traceparent", "tracestate", "retain",
}

// copiedOptions returns the options of a task's copy that the form does not show, as the API's JSON.
func copiedOptions(spec *taskraftv1.TaskSpec, payload []byte) (options map[string]any) {
	spec = proto.CloneOf(spec)
	spec.Payload = payload
	text, _ := protojson.MarshalOptions{UseProtoNames: true}.Marshal(spec) // cannot fail for a message from the API
	_ = json.Unmarshal(text, &options)
	typed := rerunFormValues(spec)
	maps.DeleteFunc(options, func(name string, _ any) bool { return typed.Has(name) || slices.Contains(uncopiedOptions, name) })
	return options
}
