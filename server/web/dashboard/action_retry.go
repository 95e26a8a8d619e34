package dashboard

import (
	"encoding/json"
	"net/http"
	"net/url"
	"strings"

	"github.com/taskraft/taskraft/internal/calls/httprecord"
)

// retryBody returns the request body for the retry of one task, which may start at a step.
func retryBody(form url.Values) map[string]any {
	body := dependentsBody(form)
	if step := form.Get("from_step"); step != "" {
		body["from_step"] = step
	}
	if form.Get("at_once") != "" {
		body["at_once"] = true
	}
	return body
}

// confirmForcedRetry asks the user whether to force a retry that the API has rejected as risky, for
// example because the task's parent has failed. The request field at_once forces it.
// confirmForcedRetry reports whether it has shown the confirmation page.
func (h *Handler) confirmForcedRetry(w http.ResponseWriter, r *http.Request, resp *httprecord.Response, back string) bool {
	var rejection struct{ Detail string }
	_ = json.Unmarshal(resp.Body.Bytes(), &rejection) // any other response has no detail
	// The rejection can be overridden if its message suggests at_once. The reason code does not
	// tell that: several codes can be overridden, and one of them only in some cases.
	if resp.Status < http.StatusBadRequest || !strings.Contains(rejection.Detail, " with at_once") || r.PostForm.Get("at_once") != "" {
		return false
	}
	v := h.newPageView(r, "confirm", "Retry task "+revealInvisible(r.PostForm.Get("target"))+" anyway?")
	v.Data = &confirmation{
		Verb: "task.retry", Yes: "Retry anyway", Back: back, Targets: r.PostForm["target"], Count: 1,
		FromStep: r.PostForm.Get("from_step"), Risk: revealInvisible(rejection.Detail),
	}
	h.render(w, resp.Status, v)
	return true
}
