package dashboard

import (
	"net/http"
	"net/url"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/taskraft/taskraft/cluster/cron"
	"github.com/taskraft/taskraft/internal/input/quantity"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// backfillForm runs a schedule for a range of past times, after a preview.
type backfillForm struct {
	*form
	Name, Zone string
	Times      []zoned
	Previewed  bool
}

func (f *backfillForm) title() string { return "Backfill schedule " + f.Name }

func (h *Handler) newBackfillForm(r *http.Request, typed *form) (*backfillForm, error) {
	s, err := h.schedule(r.Context(), r.PathValue("name"))
	return &backfillForm{form: typed, Name: s.GetName(), Zone: zoneName(s.GetSpec().GetTimeZone())}, err
}

func (h *Handler) backfillForm(r *http.Request) (string, any, error) {
	f, err := h.newBackfillForm(r, &form{Values: url.Values{"end_time": {"now"}}})
	return f.title(), f, err
}

// moment reads a time in the schedule's zone, and replaces it with an absolute one. The tasks that are
// submitted are therefore those of the preview, however much later it is confirmed.
func (f *backfillForm) moment(name string) string {
	zone, err := cron.LoadZone(f.Zone)
	if err != nil { // of another version's database
		zone = time.UTC
	}
	at, err := quantity.ParseTimeOrAgo(f.word(name), time.Now(), zone)
	for _, layout := range []string{time.DateOnly, "2006-01-02 15:04", time.DateTime} { // Ago wants a zone
		if local, bad := time.ParseInLocation(layout, strings.Replace(f.word(name), "T", " ", 1), zone); bad == nil {
			at, err = local, nil
		}
	}
	if err != nil {
		f.wrong(name, upper(err.Error()))
		return ""
	}
	f.Set(name, at.In(zone).Format(time.RFC3339))
	return f.Get(name)
}

func (h *Handler) backfill(w http.ResponseWriter, r *http.Request) {
	typed, ok := h.posted(w, r, 64<<10)
	if !ok {
		return
	}
	f, err := h.newBackfillForm(r, typed)
	if err != nil {
		status, detail := problemOf(err)
		h.fail(w, r, status, detail)
		return
	}
	start, end := f.moment("start_time"), f.moment("end_time")
	if f.Bad() {
		h.again(w, r, http.StatusUnprocessableEntity, "backfill", f.title(), f)
		return
	}
	confirmed := f.Get("previewed") == start+" "+end
	answer := h.ask(r, http.MethodPost, "/v1/schedules/"+url.PathEscape(f.Name)+":backfill", map[string]any{"start_time": start, "end_time": end, "dry_run": !confirmed})
	resp := new(taskraftv1.BackfillScheduleResponse)
	switch {
	case answer.Status >= 300 || protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(answer.Body.Bytes(), resp) != nil:
		f.refused(answer)
	case confirmed:
		show(w, r, with("/ui/schedules", "after", answer.Header.Get("Taskraft-Index")))
		return
	default:
		f.Times, f.Previewed = inZone(times(resp.GetFireTimes()), f.Zone), true
	}
	h.again(w, r, answer.Status, "backfill", f.title(), f)
}
