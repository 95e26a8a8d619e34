package dashboard

import (
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
)

const submitTitle = "Submit a task"

func (h *Handler) loadSubmitForm(r *http.Request) (string, any, error) {
	return submitTitle, &form{Values: r.URL.Query()}, nil
}

// handleSubmit submits the task in a posted form.
func (h *Handler) handleSubmit(w http.ResponseWriter, r *http.Request) {
	f, ok := h.parsePostedForm(w, r, 2<<20)
	if !ok {
		return
	}
	spec := f.taskSpec()
	for _, name := range []string{"delay", "request_id"} {
		if v := f.trimmed(name); v != "" {
			spec[name] = v
		}
	}
	if f.HasBrokenJSON() && f.Get("plain") == "" {
		f.setError("payload", "This is not valid JSON. Correct it, or mark it as plain text.")
	}
	if f.Bad() {
		h.redisplayForm(w, r, http.StatusUnprocessableEntity, "submit", submitTitle, f)
		return
	}
	resp := h.perform(r, f, nil, apiCall{http.MethodPost, "/v1/tasks", spec})[0]
	var task struct {
		ID       string
		Existing bool
	}
	if resp.Status >= 300 || json.Unmarshal(resp.Body.Bytes(), &task) != nil {
		f.setAPIError(resp)
		h.redisplayForm(w, r, resp.Status, "submit", submitTitle, f)
		return
	}
	o := outcome{Text: "Done: task " + task.ID + " submitted."}
	if task.Existing {
		o = outcome{Text: "Nothing new was submitted, because task " + task.ID + " already has this idempotency key.", IsPartial: true}
	}
	h.showOutcome(w, r, f, "/ui/tasks/"+url.PathEscape(task.ID), logIndex(resp), o)
}

// HasBrokenJSON reports whether the form's payload begins like a JSON object or array, but is not valid JSON.
func (f *form) HasBrokenJSON() bool {
	payload := strings.TrimSpace(f.Get("payload"))
	return (strings.HasPrefix(payload, "{") || strings.HasPrefix(payload, "[")) && !json.Valid([]byte(payload))
}

// taskSpec converts the form to a task for the API. The values stay as the user typed them, and the
// API parses them. A form without a command, kind or payload is probably a mistake, so it gets an
// error even though the API would accept it.
func (f *form) taskSpec() map[string]any {
	spec := make(map[string]any)
	for _, name := range []string{"queue", "cmd", "kind", "timeout", "priority", "max_attempts"} {
		if v := f.trimmed(name); v != "" {
			spec[name] = v
		}
	}
	if spec["cmd"] != nil {
		spec["cmd"] = f.Text("cmd") // a quoted argument may span lines
	}
	if p := f.Text("payload"); p != "" {
		spec["payload"] = []byte(p) // JSON encodes the bytes in base64
		if json.Valid([]byte(p)) {
			spec["content_type"] = "application/json"
		}
	}
	switch {
	case spec["cmd"] == nil && spec["kind"] == nil && spec["payload"] == nil:
		name := "cmd"
		if !f.Has(name) { // the form omits this field if the viewer may not submit commands
			name = "kind"
		}
		f.setError(name, "Enter a command, or a kind with an optional payload.")
	case spec["cmd"] != nil && (spec["kind"] != nil || spec["payload"] != nil):
		f.setError("cmd", "Enter either a command, or a kind and a payload, but not both.")
	}
	return spec
}
