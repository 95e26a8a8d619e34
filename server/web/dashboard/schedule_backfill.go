package dashboard

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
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

	schedule *taskraftv1.Schedule
}

func (f *backfillForm) title() string { return "Backfill schedule " + f.Name }

func (h *Handler) newBackfillForm(r *http.Request, typed *form) (*backfillForm, error) {
	s, err := h.getSchedule(r.Context(), r.PathValue("name"))
	return &backfillForm{form: typed, Name: s.GetName(), Zone: zoneName(s.GetSpec().GetTimeZone()), schedule: s}, err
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

// checkBackfill returns the precondition that the schedule is as in the preview, and that nobody has
// backfilled any of its range since.
func (h *Handler) checkBackfill(r *http.Request, f *backfillForm) precondition {
	return func() (uint64, *httprecord.Response) {
		index, rejection := h.unchanged(r, scheduleSubject, f.Name, f.Get("seen"), aspectVersion)()
		if rejection != nil {
			return index, rejection
		}
		id, err := h.findRunSincePreview(r.Context(), f, index)
		switch {
		case err != nil:
			return index, errorResponse(errorStatus(err))
		case id != 0:
			return index, errorResponse(http.StatusConflict, fmt.Sprintf("Nothing was done, because task %d has been submitted for this range since the preview.", id))
		}
		return index, nil
	}
}

// findRunSincePreview returns a task that the schedule has submitted for the form's range since the preview,
// as of the log index, or 0.
func (h *Handler) findRunSincePreview(ctx context.Context, f *backfillForm, index uint64) (uint64, error) {
	resp, err := h.schedules.GetSchedule(ctx, &taskraftv1.GetScheduleRequest{Name: f.Name, Consistency: stale, MinIndex: index})
	s := resp.GetSchedule()
	lastSeen, _ := strconv.ParseUint(f.Get("last_task"), 10, 64) // with 0, every run counts as new
	if err != nil || s.GetLastTask() <= lastSeen {
		return 0, err
	}
	start, _ := time.Parse(time.RFC3339, f.Get("start_time")) // resolveTime has written both
	end, _ := time.Parse(time.RFC3339, f.Get("end_time"))
	task := s.GetSpec().GetTask()
	req := &taskraftv1.ListTasksRequest{Consistency: stale, MinIndex: index}
	req.Filter = fmt.Sprintf("queue=%q kind=%q id>=%d id<=%d", task.GetQueue(), task.GetKind(), lastSeen+1, s.GetLastTask())
	for {
		page, err := h.tasks.ListTasks(ctx, req)
		for _, t := range page.GetTasks() {
			if at := t.GetFireTime().AsTime(); t.GetSchedule() == f.Name && !at.Before(start) && at.Before(end) {
				return t.GetId(), nil
			}
		}
		if req.PageToken = page.GetNextPageToken(); req.PageToken == "" {
			return 0, err
		}
	}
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
		apiResp = h.perform(r, typed, h.checkBackfill(r, f), call)[0]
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
		f.Set("seen", formatRevision(f.schedule))
		f.Set("last_task", fmt.Sprint(f.schedule.GetLastTask()))
	}
	h.redisplayForm(w, r, apiResp.Status, "backfill", f.title(), f)
}
