package dashboard

import (
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/taskraft/taskraft/cluster/cron"
	"github.com/taskraft/taskraft/internal/calls/httprecord"
	"github.com/taskraft/taskraft/internal/input/quantity"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// backfillForm is the form that runs a schedule for a range of past times, after a preview.
type backfillForm struct {
	*form
	Name, Zone string
	Times      []zonedTime
	Previewed  bool
}

func (f *backfillForm) title() string { return "Backfill schedule " + f.Name }

func (h *Handler) newBackfillForm(r *http.Request, typed *form) (*backfillForm, error) {
	s, err := h.getSchedule(r.Context(), r.PathValue("name"))
	if !typed.Has("previewed") { // only a preview binds the form to the schedule's revision
		typed.Set("seen", formatRevision(s))
	}
	return &backfillForm{form: typed, Name: s.GetName(), Zone: zoneName(s.GetSpec().GetTimeZone())}, err
}

func (h *Handler) loadBackfillForm(r *http.Request) (string, any, error) {
	f, err := h.newBackfillForm(r, &form{Values: url.Values{"end_time": {"now"}}})
	return f.title(), f, err
}

// resolveTime parses the field called name as a time in the schedule's zone, replaces it with an
// absolute time, and returns that. The submitted tasks therefore match the preview, however late
// the user confirms it.
func (f *backfillForm) resolveTime(name string) string {
	zone, err := cron.LoadZone(f.Zone)
	if err != nil { // the zone may come from another version's time zone database
		zone = time.UTC
	}
	at, isLocal := cron.ParseLocalTime(f.trimmed(name), zone)
	if !isLocal {
		if at, err = quantity.ParseTimeOrAgo(f.trimmed(name), time.Now(), zone); err != nil {
			f.setError(name, capitalize(err.Error()))
			return ""
		}
	}
	f.Set(name, at.In(zone).Format(time.RFC3339))
	return f.Get(name)
}

func (h *Handler) handleBackfill(w http.ResponseWriter, r *http.Request) {
	typed, ok := h.parsePostedForm(w, r, 64<<10)
	if !ok {
		return
	}
	f, err := h.newBackfillForm(r, typed)
	if err != nil {
		status, detail := errorStatus(err)
		h.showError(w, r, status, detail)
		return
	}
	start, end := f.resolveTime("start_time"), f.resolveTime("end_time")
	if f.Bad() {
		h.redisplayForm(w, r, http.StatusUnprocessableEntity, "backfill", f.title(), f)
		return
	}
	confirmed := f.Get("previewed") == start+" "+end
	call := apiCall{http.MethodPost, "/v1/schedules/" + url.PathEscape(f.Name) + ":backfill", map[string]any{"start_time": start, "end_time": end, "dry_run": !confirmed}}
	var apiResp *httprecord.Response
	if confirmed {
		apiResp = h.perform(r, typed, h.unchanged(r, scheduleSubject, f.Name, f.Get("seen"), aspectVersion), call)[0]
	} else {
		apiResp = h.callAPIOnce(r, call, nil)
	}
	resp := new(taskraftv1.BackfillScheduleResponse)
	switch {
	case !decodeResponse(apiResp, resp):
		f.setAPIError(apiResp)
	case confirmed:
		text := fmt.Sprintf("Done: %s of schedule %s submitted.", plural(len(resp.GetFireTimes()), "run"), f.Name)
		h.showOutcome(w, r, typed, "/"+scheduleURL(f.Name), logIndex(apiResp), outcome{Text: text})
		return
	default:
		f.Times = formatInZone(toTimes(resp.GetFireTimes()), f.Zone)
		f.Previewed = true
	}
	h.redisplayForm(w, r, apiResp.Status, "backfill", f.title(), f)
}
