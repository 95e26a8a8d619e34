package dashboard

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/taskraft/taskraft/internal/calls/httprecord"
	"github.com/taskraft/taskraft/internal/input/quantity"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// limitsForm changes the limits of a queue. For each setting, the field was_NAME has the value that the
// form first showed, so that a save changes only what was edited.
type limitsForm struct {
	*form
	Queue string
}

// limitField describes a field of a limitsForm.
type limitField struct{ Name, Label, Hint string }

var limitFields = []limitField{
	{"max_running", "Concurrency limit", "Tasks that run at the same time, across all workers."},
	{"max_running_per_key", "Concurrency limit per key", "The same for each concurrency key. The default is 1."},
	{"max_tasks", "Maximum tasks", "Submits are rejected while the queue has this many unfinished tasks."},
	{"rate", "Rate limit", "Attempts that start, such as 100/s. With 100/s burst 20, up to 20 start together after an idle period."},
	{"rate_per_key", "Rate limit per key", "The same for each concurrency key."},
}

// Fields returns the fields of the form.
func (*limitsForm) Fields() []limitField { return limitFields }

func (f *limitsForm) title() string { return "Limits of queue " + f.Queue }

func (h *Handler) loadLimitsForm(r *http.Request) (string, any, error) {
	f, err := h.newLimitsForm(r, 0)
	return f.title(), f, err
}

// newLimitsForm returns the form with the limits of the request's queue, as of the log index or later.
func (h *Handler) newLimitsForm(r *http.Request, index uint64) (*limitsForm, error) {
	f := &limitsForm{&form{Values: url.Values{}}, r.PathValue("name")}
	resp, err := h.queues.GetQueue(r.Context(), &taskraftv1.GetQueueRequest{Name: f.Queue, Consistency: stale, MinIndex: index})
	if err != nil {
		return f, err
	}
	f.Set("seen", formatRevision(resp.GetQueue()))
	s := resp.GetQueue().GetSettings()
	for name, n := range map[string]uint64{"max_running": uint64(s.GetMaxRunning()), "max_running_per_key": uint64(s.GetMaxRunningPerKey()), "max_tasks": s.GetMaxTasks()} {
		if n > 0 {
			f.Set(name, fmt.Sprint(n))
		}
	}
	f.Set("rate", formatRateInput(s.GetRate()))
	f.Set("rate_per_key", formatRateInput(s.GetRatePerKey()))
	for _, field := range limitFields {
		f.Set("was_"+field.Name, f.Get(field.Name))
	}
	return f, nil
}

// merge applies the user's edits to the current limits, after somebody else has changed those. It marks the
// limits that both have changed.
func (f *limitsForm) merge(current *limitsForm) {
	f.Why += " The form now has the current limits with your changes. Check them, and save again."
	f.Set("seen", current.Get("seen"))
	for _, field := range limitFields {
		before, now := f.Get("was_"+field.Name), current.Get(field.Name)
		if f.trimmed(field.Name) == before {
			f.Set(field.Name, now)
		} else if now != before {
			f.setError(field.Name, "Somebody else has set this to "+cmp.Or(now, "the default")+".")
		}
		f.Set("was_"+field.Name, now)
	}
}

func formatRateInput(r *taskraftv1.RateLimit) string {
	if r == nil {
		return ""
	}
	text := fmt.Sprintf("%d/%s", r.GetTokens(), quantity.FormatDuration(r.GetPeriod().AsDuration()))
	if r.GetBurst() > 1 {
		text += fmt.Sprint(" burst ", r.GetBurst())
	}
	return text
}

// parseRate parses a field in the format of formatRateInput, and returns the rate limit for an API
// request.
func (f *limitsForm) parseRate(name string) map[string]any {
	text, burst, hasBurst := strings.Cut(f.trimmed(name), "burst")
	tokens, period, err := quantity.ParseRate(strings.TrimSpace(text))
	if err != nil {
		f.setError(name, "Enter a number per period, such as 100/s, 5/10m or 100/s burst 20.")
	}
	if tokens > math.MaxUint32 {
		f.setError(name, tooLargeText)
	}
	out := map[string]any{"tokens": tokens, "period": quantity.FormatDuration(period)}
	if hasBurst {
		out["burst"] = f.parseCount(name, "burst", burst)
	}
	return out
}

const tooLargeText = "This number is too large."

// parseCount parses a whole number, which is the field called name or a part of it. noun names that
// part in an error.
func (f *limitsForm) parseCount(name, noun, text string) uint64 {
	bits := 32
	if name == "max_tasks" {
		bits = 63
	}
	n, err := strconv.ParseUint(strings.TrimSpace(text), 10, bits)
	switch {
	case errors.Is(err, strconv.ErrRange):
		f.setError(name, tooLargeText)
	case err != nil:
		f.setError(name, "The "+noun+" must be a whole number, such as 20.")
	}
	return n
}

// limitPartNouns names the parts of a limit, by their fields in the API's RateLimit.
var limitPartNouns = map[string]string{"": "limit", "tokens": "number of attempts", "period": "period", "burst": "burst"}

// setLimitErrors is like setAPIError, but also attaches the violations of a rate limit's parts to
// its field, and words a violated range as a sentence.
func (f *limitsForm) setLimitErrors(resp *httprecord.Response) {
	var p struct {
		Fields []struct{ Field, Description string }
	}
	_ = json.Unmarshal(resp.Body.Bytes(), &p) // any other response has no violations
	for _, x := range p.Fields {
		name, part, _ := strings.Cut(strings.TrimPrefix(x.Field, "settings."), ".")
		if _, want, isRange := strings.Cut(x.Description, ", want "); isRange && f.Has(name) {
			f.setError(name, "The "+limitPartNouns[part]+" must be "+want+".")
		}
	}
	if !f.Bad() {
		f.setAPIError(resp)
	}
}

func (h *Handler) handleSetLimits(w http.ResponseWriter, r *http.Request) {
	typed, ok := h.parsePostedForm(w, r, 64<<10)
	if !ok {
		return
	}
	f := &limitsForm{typed, r.PathValue("name")}
	settings := make(map[string]any)
	var mask []string
	for _, field := range limitFields {
		v := f.trimmed(field.Name)
		if v == f.Get("was_"+field.Name) {
			continue
		}
		mask = append(mask, field.Name)
		switch {
		case v == "": // a field that is in the mask but has no value is reset
		case strings.HasPrefix(field.Name, "rate"):
			settings[field.Name] = f.parseRate(field.Name)
		default:
			settings[field.Name] = f.parseCount(field.Name, "limit", v)
		}
	}
	page := "/ui/queues/" + url.PathEscape(f.Queue)
	switch {
	case f.Bad():
		h.redisplayForm(w, r, http.StatusUnprocessableEntity, "limits", f.title(), f)
		return
	case len(mask) == 0:
		redirect(w, r, page)
		return
	}
	update := apiCall{http.MethodPatch, "/v1/queues/" + url.PathEscape(f.Queue) + "?update_mask=" + strings.Join(mask, ","), settings}
	resp := h.perform(r, typed, h.unchanged(r, queueSubject, f.Queue, f.Get("seen"), aspectSettings), update)[0]
	if resp.Status >= 300 {
		f.setLimitErrors(resp)
		if current, err := h.newLimitsForm(r, f.staleAt); f.staleAt != 0 && err == nil {
			f.merge(current)
		}
		h.redisplayForm(w, r, resp.Status, "limits", f.title(), f)
		return
	}
	h.showOutcome(w, r, typed, page, logIndex(resp), outcome{Text: "Done: limits of queue " + f.Queue + " saved."})
}
