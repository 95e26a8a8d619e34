package dashboard

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/taskraft/taskraft/cluster/cron"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// timesShown are the times that somebody sees before a schedule is saved.
const timesShown = 10

// scheduleForm makes a schedule, or changes one.
type scheduleForm struct {
	*form
	Old     bool // it changes a schedule, whose name stays
	Zone    string
	Next    []zoned
	Looked  string // the rule and zone of Next
	Never   bool   // it would never fire
	Unsaved bool   // it was sent, and comes back as a preview
	Opaque  bool   // the payload is not text, and stays as it is
	Choices map[string][]choice
}

// choice is one of several values.
type choice struct{ Value, Text string }

var scheduleChoices = map[string][]choice{
	"overlap": {
		{"OVERLAP_ALLOW", "start another run"},
		{"OVERLAP_SKIP", "skip this run"},
		{"OVERLAP_CANCEL_OLD", "cancel the earlier runs and start"},
		{"OVERLAP_QUEUE", "start when it has finished"},
	},
	"misfire": {
		{"MISFIRE_LAST", "run the most recent"}, {"MISFIRE_SKIP", "skip them"}, {"MISFIRE_ALL", "run them all, up to ten"},
	},
}

func newScheduleForm(f *form, old bool) *scheduleForm {
	return &scheduleForm{form: f, Old: old, Choices: scheduleChoices}
}

func (f *scheduleForm) title() string {
	if f.Old {
		return "Schedule " + f.Get("name")
	}
	return "New schedule"
}

// scheduleEdit is an empty form, or one with the schedule that the address names.
func (h *Handler) scheduleEdit(r *http.Request) (string, any, error) {
	name := r.URL.Query().Get("name")
	f := newScheduleForm(&form{Values: url.Values{"name": {name}}}, name != "")
	if !f.Old {
		return f.title(), f, nil
	}
	s, err := h.schedule(r.Context(), name)
	if err != nil {
		return "", nil, err
	}
	spec := s.GetSpec()
	for field, value := range map[string]string{
		"cron": spec.GetCron(), "time_zone": spec.GetTimeZone(), "overlap": spec.GetOverlap().String(), "misfire": spec.GetMisfire().String(), "version": strconv.FormatUint(s.GetVersion(), 10),
	} {
		f.Set(field, value)
	}
	for field, value := range typedTask(spec.GetTask()) {
		f.Set(field, value)
	}
	f.Opaque = opaque(spec.GetTask())
	f.look()
	return f.title(), f, nil
}

func (h *Handler) schedule(ctx context.Context, name string) (*taskraftv1.Schedule, error) {
	resp, err := h.schedules.GetSchedule(ctx, &taskraftv1.GetScheduleRequest{Name: name, Consistency: stale})
	return resp.GetSchedule(), err
}

// look finds the next times, or what is wrong with the rule.
func (f *scheduleForm) look() {
	zone, err := cron.NormalizeZone(f.word("time_zone"))
	if err != nil {
		f.wrong("time_zone", upper(err.Error()))
		return
	}
	rule, zone, err := cron.Normalize(f.word("cron"), zone)
	if err != nil {
		f.wrong("cron", upper(err.Error()))
		return
	}
	parsed, err := cron.Parse(rule, zone)
	if err != nil {
		f.wrong("cron", upper(err.Error()))
		return
	}
	f.Zone, f.Next, f.Looked = zoneName(zone), inZone(parsed.Upcoming(time.Now(), timesShown), zone), rule+" "+zone
	f.Never = len(f.Next) == 0
}

// scheduleSave saves a schedule whose times somebody has seen, and shows them otherwise.
func (h *Handler) scheduleSave(w http.ResponseWriter, r *http.Request) {
	typed, ok := h.posted(w, r, 2<<20)
	if !ok {
		return
	}
	f := newScheduleForm(typed, typed.Get("old") != "")
	if f.word("name") == "" {
		f.wrong("name", "A schedule needs a name.")
	}
	f.look()
	spec, err := h.scheduleSpec(r.Context(), f)
	if err != nil {
		f.Why = err.Error()
	}
	if f.Bad() || f.Get("do") != "save" || f.Get("looked") != f.Looked {
		status := http.StatusOK
		f.Unsaved = !f.Bad()
		if f.Bad() {
			status = http.StatusUnprocessableEntity
		}
		h.again(w, r, status, "schedule", f.title(), f)
		return
	}
	answer := h.ask(r, http.MethodPost, "/v1/schedules", map[string]any{"name": f.word("name"), "spec": spec, "replace": f.Old})
	if answer.Status >= 300 {
		f.refused(answer)
		h.again(w, r, answer.Status, "schedule", f.title(), f)
		return
	}
	show(w, r, with("/ui/schedules", "after", answer.Header.Get("Taskraft-Index")))
}

// scheduleSpec is what the form says. Of a schedule that is changed, what the form does not show stays
// as it is.
func (h *Handler) scheduleSpec(ctx context.Context, f *scheduleForm) (map[string]any, error) {
	spec := make(map[string]any)
	if f.Old {
		s, err := h.schedule(ctx, f.word("name"))
		if err != nil {
			return nil, err
		}
		if f.Get("version") != strconv.FormatUint(s.GetVersion(), 10) {
			f.Why = "This schedule was changed while you were editing it. Reopen it to see the current version."
		}
		if err := asMap(s.GetSpec(), &spec); err != nil {
			return nil, err
		}
		f.Opaque = opaque(s.GetSpec().GetTask())
		task, _ := spec["task"].(map[string]any)
		if task == nil {
			task = make(map[string]any)
		}
		f.editTask(task, s.GetSpec().GetTask())
		spec["task"] = task
	} else {
		spec["task"] = f.task()
	}
	for _, name := range []string{"cron", "time_zone", "overlap", "misfire"} {
		spec[name] = f.word(name)
	}
	if spec["misfire"] != "MISFIRE_ALL" {
		delete(spec, "max_misfires")
	}
	return spec, nil
}

func asMap(spec *taskraftv1.ScheduleSpec, out *map[string]any) error {
	data, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(spec)
	if err != nil {
		return err
	}
	return json.Unmarshal(data, out)
}
