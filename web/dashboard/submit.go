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

// handleSubmit makes a task of the form.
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

// taskSpec is what the form says of a task, as it was written: the API reads it as it reads any body. One
// that says nothing is a slip, though the API takes it.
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
		spec["payload"] = []byte(p) // base64
		if json.Valid([]byte(p)) {
			spec["content_type"] = "application/json"
		}
	}
	switch {
	case spec["cmd"] == nil && spec["kind"] == nil && spec["payload"] == nil:
		name := "cmd"
		if !f.Has(name) { // who may not submit commands has no such field
			name = "kind"
		}
		f.setError(name, "Enter a command, or a kind with an optional payload.")
	case spec["cmd"] != nil && (spec["kind"] != nil || spec["payload"] != nil):
		f.setError("cmd", "Enter either a command, or a kind and a payload, but not both.")
	}
	return spec
}
