package dashboard

import (
	"cmp"
	"net/http"
	"net/url"
	"strings"

	"github.com/taskraft/taskraft/internal/calls/httprecord"
)

// maxActionBytes limits the form of an action, whose filter may fix many tasks.
const maxActionBytes = 2 << 20

// actionForm is the form of a button, or of a confirmation page.
type actionForm struct {
	*form
	*action
	verb    string
	targets []string
	back    string // the page to return to
}

// parseAction returns the action that a form requests. If there is none, it responds and returns nil.
func (h *Handler) parseAction(w http.ResponseWriter, r *http.Request, f *form) *actionForm {
	a := &actionForm{f, actions[f.Get("verb")], f.Get("verb"), f.Values["target"], returnURL(f.Get("back"))}
	switch {
	case a.action == nil:
		h.showError(w, r, http.StatusBadRequest, "This page has an unknown action. Reload it.")
	case len(a.targets) == 0:
		h.showOutcome(w, r, f, a.back, 0, outcome{Text: "Nothing was done. Select at least one task first.", IsPartial: true})
	case len(a.targets) > 1 && a.preview == 0:
		h.showError(w, r, http.StatusBadRequest, "This action takes one target.")
	default:
		return a
	}
	return nil
}

// handleAction performs the action that a form has posted, and redirects back. If the action needs a
// confirmation and has none yet, it redirects to the confirmation page instead.
func (h *Handler) handleAction(w http.ResponseWriter, r *http.Request) {
	f, ok := h.parsePostedForm(w, r, maxActionBytes)
	if !ok {
		return
	}
	a := h.parseAction(w, r, f)
	if a == nil {
		return
	}
	if h.needsConfirmation(r, a) {
		redirect(w, r, "/ui/confirm?"+a.request().Encode())
		return
	}
	calls := make([]apiCall, len(a.targets))
	for i, target := range a.targets {
		calls[i] = a.call(target)
	}
	responses := h.perform(r, f, func() (uint64, *httprecord.Response) { return h.checkTargets(r, a) }, calls...)
	h.showResult(w, r, a, responses)
}

// needsConfirmation reports whether a posted action lacks a confirmation, or the fields that bind it to what
// the user has seen.
func (h *Handler) needsConfirmation(r *http.Request, a *actionForm) bool {
	switch {
	case a.subject != nil && len(a.Values["seen"]) != len(a.targets), a.preview != 0 && !a.Has("shown"):
		return true
	case a.Has("yes"):
		return false
	}
	return !a.isImmediate || (a.warning != nil && a.warning(h, r, a.form, a.targets[0]) != "")
}

// request returns the fields that say what the user has asked for.
func (a *actionForm) request() url.Values {
	fields := url.Values{"verb": {a.verb}, "target": a.targets, "back": {a.back}}
	for _, name := range actionParams {
		if a.Get(name) != "" {
			fields.Set(name, a.Get(name))
		}
	}
	return fields
}

// call returns the API call for one target.
func (a *actionForm) call(target string) apiCall {
	c := apiCall{method: cmp.Or(a.method, http.MethodPost), path: strings.ReplaceAll(a.path, "%s", url.PathEscape(target))}
	switch {
	case a.body != nil:
		c.body = a.body(a.form)
	case c.method != http.MethodDelete:
		c.body = make(map[string]any)
	}
	if a.targetField != "" {
		c.body[a.targetField] = target
	}
	return c
}

// checkTargets is the precondition of an action: its targets are as the page has shown them, and it affects
// no more than its preview has shown.
func (h *Handler) checkTargets(r *http.Request, a *actionForm) (index uint64, rejection *httprecord.Response) {
	if a.subject != nil {
		aspects := make([]string, len(a.aspects))
		for i, aspect := range a.aspects {
			aspects[i] = strings.Replace(aspect, aspectWait, aspectWait+a.Get("signal"), 1)
		}
		for i, target := range a.targets {
			if index, rejection = h.unchanged(r, a.subject, target, a.Values["seen"][i], aspects...)(); rejection != nil {
				return index, rejection
			}
		}
	}
	if a.preview == 0 {
		return index, nil
	}
	return h.checkPreview(r.Context(), a, index)
}
