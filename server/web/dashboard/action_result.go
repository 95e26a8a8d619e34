package dashboard

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"time"

	"github.com/taskraft/taskraft/internal/calls/httprecord"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	// sweepWaitTimeout limits how long an action waits for its bulk operations, in order to report their result.
	sweepWaitTimeout  = 3 * time.Second
	sweepPollInterval = 20 * time.Millisecond
)

// actionResult adds up the API's responses for the targets of an action.
type actionResult struct {
	changed     uint64 // the number of tasks or other objects
	pending     uint64 // the number of tasks that a bulk operation has yet to reach
	index       uint64 // the log index of the last change
	createdTask uint64
	failure     *httprecord.Response // the response for the first target that failed
}

// showResult responds to a posted action with what has happened.
func (h *Handler) showResult(w http.ResponseWriter, r *http.Request, a *actionForm, responses []*httprecord.Response) {
	ctx, cancel := context.WithTimeout(r.Context(), sweepWaitTimeout)
	defer cancel()
	var result actionResult
	for _, resp := range responses {
		h.addResponse(ctx, &result, resp)
	}
	if a.IsOutcomeUnknown {
		result.failure = responses[len(responses)-1]
	}
	if a.IsOutcomeUnknown || (result.failure != nil && result.changed == 0) {
		h.showFailure(w, r, a, result.failure)
		return
	}
	o := a.describeResult(result)
	if !o.IsPartial {
		o.Undo = h.prepareUndo(r, a, responses[0], result.index)
	}
	h.showOutcome(w, r, a.form, a.back, result.index, o)
}

func (h *Handler) addResponse(ctx context.Context, result *actionResult, resp *httprecord.Response) {
	var fields struct {
		Outcome      string
		Sweep, Count uint64 `json:",string"`
		Task         json.RawMessage
	}
	_ = json.Unmarshal(resp.Body.Bytes(), &fields) // most responses have none of these fields
	if fields.Outcome == taskraftv1.Outcome_DUPLICATE.String() {
		resp = errorResponse(http.StatusConflict, "Nothing was done, because somebody else has just done the same.")
	}
	if resp.Status >= http.StatusMultipleChoices {
		if result.failure == nil {
			result.failure = resp
		}
		return
	}
	result.index = max(result.index, logIndex(resp))
	_, _ = fmt.Sscanf(string(fields.Task), `"%d"`, &result.createdTask) // only a schedule's trigger returns an id there
	if fields.Sweep == 0 {
		result.changed += max(fields.Count, 1)
		return
	}
	sweep, index := h.awaitSweep(ctx, fields.Sweep, result.index)
	if sweep == nil {
		result.pending += fields.Count
		return
	}
	result.index = max(result.index, index)
	// The count also has the archived tasks, which the call itself has retried.
	result.changed += sweep.GetCancelled() + sweep.GetChanged() + fields.Count - sweep.GetMatched()
	result.pending += sweep.GetLeft()
}

// awaitSweep returns the progress of a bulk operation when it has finished, or else the last progress before
// ctx was done, with its log index. It returns nil if it has learned none.
func (h *Handler) awaitSweep(ctx context.Context, id, minIndex uint64) (sweep *taskraftv1.Sweep, index uint64) {
	ticker := time.NewTicker(sweepPollInterval)
	defer ticker.Stop()
	for {
		resp, err := h.tasks.GetSweep(ctx, &taskraftv1.GetSweepRequest{Id: id, Consistency: stale, MinIndex: minIndex})
		if err != nil {
			return sweep, index
		}
		sweep, index = resp.GetSweep(), resp.GetPosition().GetIndex()
		if sweep.GetFinishTime() != nil {
			return sweep, index
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return sweep, index
		}
	}
}

// describeResult returns the message after an action that has had an effect.
func (a *actionForm) describeResult(result actionResult) outcome {
	doneText := a.doneText
	switch {
	case a.Has("restores"): // the retry undoes a cancellation
		doneText = "restored"
	case a.Has("signal"):
		doneText += " with " + shortenText(a.Get("signal"))
	}
	if a.preview == 0 {
		text := "Done: " + a.describeTargets(1) + " " + doneText + "."
		if result.createdTask != 0 {
			text += fmt.Sprintf(" Its run is task %d.", result.createdTask)
		}
		return outcome{Text: text}
	}
	shown := a.shown()
	subject := plural(int(result.changed), "task")
	if a.subject == taskSubject && len(a.targets) == 1 {
		subject = a.describeTargets(1)
	}
	o := outcome{Text: "Done: " + subject + " " + doneText}
	skipped := shown.Count - min(result.changed+result.pending, shown.Count)
	switch {
	case result.pending > 0:
		o = outcome{Text: fmt.Sprintf("In progress: %s %s, and %s to go. The masters continue in the background", subject, doneText, formatNumber(result.pending)), IsPartial: true}
	case shown.Related > 0 && skipped == 0:
		o.Text += ", which affects " + plural(int(shown.Related), "related task")
	}
	o.Text += "."
	if skipped > 0 {
		o.IsPartial = true
		o.Text += fmt.Sprintf(" %s of the %s had changed since the preview, and stayed as they were.", formatNumber(skipped), formatNumber(shown.Count))
	}
	if result.failure != nil {
		o.Text += " The first error was: " + shortenText(apiErrorText(result.failure.Status, result.failure.Body.Bytes()))
	}
	if a.verb == "filter.now" && shown.Blocked > 0 {
		o.Text += " " + formatNumber(shown.Blocked) + " of them must still wait for other tasks."
	}
	return o
}

// showFailure explains why an action has had no effect, or an unknown one, and offers the next step.
func (h *Handler) showFailure(w http.ResponseWriter, r *http.Request, a *actionForm, resp *httprecord.Response) {
	c := &confirmation{Back: a.back, Problem: apiErrorText(resp.Status, resp.Body.Bytes())}
	title := "Nothing was done"
	switch {
	case a.IsOutcomeUnknown:
		title = "The masters have not confirmed this"
		c.Fields, c.Button = a.Values, "Try again"
		c.Hint = "Trying again is safe, because the action takes effect only once."
	// A rejection can be overridden if its message suggests at_once. The reason code does not tell that:
	// several codes can be overridden, and one of them only in some cases.
	case a.isSingleRetry() && strings.Contains(c.Problem, " with at_once") && !a.Has("at_once"):
		title = "Retry task " + a.targets[0] + " anyway?"
		c.Fields, c.Button = maps.Clone(a.Values), "Retry anyway"
		c.Fields.Set("at_once", "1")
	case a.preview != 0 && resp.Status == http.StatusConflict && len(a.request().Encode()) <= maxUndoBytes:
		c.Again = "ui/confirm?" + a.request().Encode()
	}
	h.redisplayForm(w, r, resp.Status, "confirm", title, c)
}
