package dashboard

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/internal/explain/effects"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// previewTaskCount is how many tasks the preview of a filter lists individually.
const previewTaskCount = 8

// confirmation is the page that asks the user to confirm an action, and previews what it would
// change.
type confirmation struct {
	Fields url.Values // the hidden fields of its form; nil if there is nothing to confirm
	Button string
	Back   string
	// Again is the URL of a new confirmation page, after a rejection.
	Again string

	Hint     string // further effects of the action
	Priority string // the new priority of the tasks
	Warning  string // a consequence that depends on the target's state
	Problem  string // why the action was rejected, or has no known outcome

	Preview *taskraftv1.PreviewTasksResponse // may be nil
	Groups  []affectedGroup
	Reasons []string // counts of the SCHEDULED tasks by the reason why they wait, such as "40 delayed"
	Notes   []string // about sagas and skipped tasks
	// UndoNote says whether a cancellation can be undone.
	UndoNote string
}

// affectedGroup is a row of the table of affected tasks.
type affectedGroup struct {
	*taskraftv1.AffectedTasks
	Effect string
}

// serveConfirmation shows the confirmation page of the action in the URL. It changes nothing, so the page
// can be reloaded, and opened on another master.
func (h *Handler) serveConfirmation(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	h.awaitIndex(r.Context(), query.Get("after"))
	a := h.parseAction(w, r, &form{Values: query})
	if a == nil {
		return
	}
	c := &confirmation{Fields: a.request(), Button: a.button, Back: a.back, Priority: a.Get("priority")}
	if a.preview != 0 {
		p, err := h.loadPreview(r.Context(), a, 0)
		if err != nil {
			status, detail := errorStatus(err)
			h.showError(w, r, status, detail)
			return
		}
		c.setPreview(a, p)
		if p.Count == 0 && !a.isForceable(p) {
			c.Fields = nil
			h.redisplayForm(w, r, http.StatusConflict, "confirm", "Nothing to do", c)
			return
		}
		if p.Count > 0 {
			a.targets = p.targets
		}
		c.Fields["target"] = a.targets
		c.Fields.Set("shown", p.summary().String())
	}
	if !h.addRevisions(w, r, a, c) {
		return
	}
	if a.warning != nil {
		c.Warning = a.warning(h, r, a.form, a.targets[0])
	}
	c.Fields.Set("yes", "1")
	c.Fields.Set("intent", newIntent())
	var question string
	question, c.Hint = a.question(c.Preview.GetCount())
	h.redisplayForm(w, r, http.StatusOK, "confirm", question, c)
}

// isForceable reports whether an action that its preview skips can be confirmed nevertheless.
func (a *actionForm) isForceable(p *taskPreview) bool {
	return a.isSingleRetry() && slices.ContainsFunc(p.Skipped, (*taskraftv1.SkippedTasks).GetCanForce)
}

// addRevisions binds a confirmation to the current revisions of its targets. On failure it responds with an
// error page and returns false.
func (h *Handler) addRevisions(w http.ResponseWriter, r *http.Request, a *actionForm, c *confirmation) bool {
	if a.subject == nil {
		return true
	}
	for _, target := range a.targets {
		current, resp := a.subject.read(h, r, target)
		if resp.Status >= http.StatusBadRequest {
			h.showError(w, r, resp.Status, apiErrorText(resp.Status, resp.Body.Bytes()))
			return false
		}
		c.Fields.Add("seen", current.Encode())
	}
	return true
}

func (c *confirmation) setPreview(a *actionForm, p *taskPreview) {
	c.Preview = p.PreviewTasksResponse
	if a.subject == nil {
		p.Tasks = p.Tasks[:min(len(p.Tasks), previewTaskCount)]
	}
	for _, g := range p.Affected {
		c.Groups = append(c.Groups, affectedGroup{g, effects.DescribeRelation(g.GetRelation(), a.preview)})
	}
	c.Reasons = effects.DescribeScheduled(p.ScheduledFor)
	if text := effects.DescribeSagas(c.Preview); text != "" {
		c.Notes = append(c.Notes, text+".")
	}
	for _, s := range p.Skipped {
		c.Notes = append(c.Notes, capitalize(effects.DescribeSkipped(s))+".")
	}
	switch s := p.summary(); {
	case a.preview != actionCancel:
	case s.Reversible && (s.UndoFilter != "" || a.subject == taskSubject):
		c.UndoNote = "You can undo this for ten minutes."
	default:
		c.UndoNote = "This has no undo. You can retry a cancelled task while its record is retained."
	}
}

// question returns the title of an action's confirmation page, and the explanation below it. taskCount is the
// number of tasks in its preview.
func (a *actionForm) question(taskCount uint64) (question, hint string) {
	question, hint, _ = strings.Cut(a.prompt, "?")
	question = fmt.Sprintf(question, a.describeTargets(taskCount))
	if step := a.Get("from_step"); step != "" {
		question += " from step " + shortenText(step)
	}
	return question + "?", strings.TrimSpace(hint)
}

// describeTargets names the targets of an action. taskCount is the number of tasks that it changes.
func (a *actionForm) describeTargets(taskCount uint64) string {
	switch {
	case a.subject == masterSubject:
		return a.targets[0]
	case a.subject != nil && len(a.targets) == 1:
		return a.subject.noun + " " + a.targets[0]
	case a.filterPrefix != "":
		return fmt.Sprintf("%s of %s %s", plural(int(taskCount), "task"), strings.TrimSuffix(a.filterPrefix, "="), a.targets[0])
	}
	return plural(int(taskCount), "task")
}
