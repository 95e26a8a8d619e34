package dashboard

import (
	"encoding/json"
	"net/http"
	"net/url"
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
	if f.Bad() {
		h.redisplayForm(w, r, http.StatusUnprocessableEntity, "submit", submitTitle, f)
		return
	}
	resp := h.callAPI(r, http.MethodPost, "/v1/tasks", spec)
	var task struct{ ID string }
	if resp.Status >= 300 || json.Unmarshal(resp.Body.Bytes(), &task) != nil {
		f.setAPIError(resp)
		h.redisplayForm(w, r, resp.Status, "submit", submitTitle, f)
		return
	}
	redirect(w, r, "/ui/tasks/"+url.PathEscape(task.ID)+"?after="+url.QueryEscape(resp.Header.Get("Taskraft-Index")))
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
