package dashboard

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/taskraft/taskraft/cluster/cron"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// previewFireTimes is the number of upcoming fire times that a user sees before saving a schedule.
const previewFireTimes = 10

// scheduleForm is the form that creates or edits a schedule.
type scheduleForm struct {
	*form
	Old  bool // the form edits an existing schedule, whose name is fixed
	Zone string
	Next []zonedTime
	// Looked is the cron rule and time zone of the previewed fire times. The form posts it back, to
	// show that the user has seen the preview.
	Looked string
	Never  bool // the schedule would never fire
	// Unsaved is set if the posted schedule is valid, but is shown as a preview and has not been
	// saved yet.
	Unsaved bool
	Owner   string // the token that has last changed the edited schedule, if any
	Opaque  bool   // the payload is not editable text, and stays unchanged
	Choices map[string][]selectOption
	App     string // the application that declares the edited schedule, if any
	// Locked is set if the schedule belongs to an application, and the cluster's feature level
	// cannot record an edit of such a schedule. Saving would take it from its application.
	Locked          bool
	Paused, Dormant bool
	Start, End      *zonedTime // nil if the edited schedule has none

	startAt, endAt int64 // the edited schedule's start and end in Unix nanoseconds, or 0
}

// setUneditedFields takes from the edited schedule what the form shows but cannot change.
func (f *scheduleForm) setUneditedFields(s *taskraftv1.Schedule, featureLevel uint16) {
	f.Opaque = hasOpaquePayload(s.GetSpec().GetTask())
	f.App, f.Owner = s.GetApp(), s.GetOwner()
	f.Locked = f.App != "" && featureLevel < feature.CodeOwners
	f.Paused, f.Dormant = s.GetPaused(), s.GetDormantSince() != nil
	f.Start, f.End = inScheduleZone(s, s.GetSpec().GetStartTime()), inScheduleZone(s, s.GetSpec().GetEndTime())
	f.startAt = s.GetSpec().GetStartTime().AsTime().UnixNano()
	f.endAt = s.GetSpec().GetEndTime().AsTime().UnixNano()
}

// selectOption is an option of a select box.
type selectOption struct{ Value, Text string }

var scheduleChoices = map[string][]selectOption{
	"overlap": {
		{"OVERLAP_POLICY_UNSPECIFIED", "use the default"},
		{"OVERLAP_LATEST", "start the latest run when it has finished"},
		{"OVERLAP_ALLOW", "start another run"},
		{"OVERLAP_SKIP", "skip this run"},
		{"OVERLAP_CANCEL_OLD", "cancel the earlier runs and start"},
		{"OVERLAP_QUEUE", "start each run in turn"},
	},
	"misfire": {
		{"MISFIRE_LAST", "run the most recent"}, {"MISFIRE_SKIP", "skip them"}, {"MISFIRE_ALL", "run them all, up to ten"},
	},
}

func newScheduleForm(f *form, existing bool) *scheduleForm {
	return &scheduleForm{form: f, Old: existing, Choices: scheduleChoices}
}

func (f *scheduleForm) title() string {
	if f.Old {
		return "Schedule " + f.Get("name")
	}
	return "New schedule"
}

// loadScheduleForm returns an empty form, or a form filled from the schedule that the URL names.
func (h *Handler) loadScheduleForm(r *http.Request) (string, any, error) {
	name := r.URL.Query().Get("name")
	f := newScheduleForm(&form{Values: url.Values{"name": {name}}}, name != "")
	if !f.Old {
		return f.title(), f, nil
	}
	s, err := h.getSchedule(r.Context(), name)
	if err != nil {
		return "", nil, err
	}
	spec := s.GetSpec()
	for field, value := range map[string]string{
		"cron": spec.GetCron(), "time_zone": spec.GetTimeZone(), "overlap": spec.GetOverlap().String(), "misfire": spec.GetMisfire().String(), "seen": formatRevision(s),
	} {
		f.Set(field, value)
	}
	for field, value := range taskFormValues(spec.GetTask()) {
		f.Set(field, value)
	}
	f.setUneditedFields(s, h.featureLevel(r.Context()))
	f.previewTimes()
	return f.title(), f, nil
}

func (h *Handler) getSchedule(ctx context.Context, name string) (*taskraftv1.Schedule, error) {
	resp, err := h.schedules.GetSchedule(ctx, &taskraftv1.GetScheduleRequest{Name: name, Consistency: stale})
	return resp.GetSchedule(), err
}

func (h *Handler) featureLevel(ctx context.Context) (level uint16) {
	h.readState(ctx, func(m stateview.View) { level = m.FeatureLevel() })
	return level
}

// previewTimes computes the next fire times, or records an error for the rule or the zone.
func (f *scheduleForm) previewTimes() {
	zone, err := cron.NormalizeZone(f.trimmed("time_zone"))
	if err != nil {
		f.setError("time_zone", capitalize(err.Error()))
		return
	}
	rule, zone, err := cron.Normalize(f.trimmed("cron"), zone)
	if err != nil {
		f.setError("cron", capitalize(err.Error()))
		return
	}
	parsed, err := cron.ParseBetween(rule, zone, f.startAt, f.endAt)
	if err != nil {
		f.setError("cron", capitalize(err.Error()))
		return
	}
	f.Zone = zoneName(zone)
	f.Next = formatInZone(parsed.Upcoming(time.Now(), previewFireTimes), zone)
	f.Looked = rule + " " + zone
	f.Never = len(f.Next) == 0
}

// handleSaveSchedule saves a schedule if the user has seen the preview of its fire times. Otherwise
// it shows that preview.
func (h *Handler) handleSaveSchedule(w http.ResponseWriter, r *http.Request) {
	typed, ok := h.parsePostedForm(w, r, 2<<20)
	if !ok {
		return
	}
	f := newScheduleForm(typed, typed.Get("old") != "")
	if f.trimmed("name") == "" {
		f.setError("name", "A schedule needs a name.")
	}
	spec, err := h.buildScheduleSpec(r.Context(), f)
	if err != nil {
		_, f.Why = errorStatus(err)
	}
	f.previewTimes()
	if f.Bad() || f.Get("do") != "save" || f.Get("looked") != f.Looked {
		status := http.StatusOK
		f.Unsaved = !f.Bad()
		if f.Bad() {
			status = http.StatusUnprocessableEntity
		}
		h.redisplayForm(w, r, status, "schedule", f.title(), f)
		return
	}
	name := f.trimmed("name")
	var check precondition
	if f.Old {
		check = h.unchanged(r, scheduleSubject, name, f.Get("seen"), aspectVersion)
	}
	save := apiCall{http.MethodPost, "/v1/schedules", map[string]any{"name": name, "spec": spec, "replace": f.Old, "keep_owner": f.Old}}
	resp := h.perform(r, typed, check, save)[0]
	if resp.Status >= 300 {
		f.setAPIError(resp)
		if f.staleAt != 0 {
			h.offerToOverwrite(r, f)
		}
		h.redisplayForm(w, r, resp.Status, "schedule", f.title(), f)
		return
	}
	h.showOutcome(w, r, typed, "/"+scheduleURL(name), logIndex(resp), outcome{Text: "Done: schedule " + name + " saved."})
}

// offerToOverwrite binds a form to the current version of its schedule, which somebody else has changed.
func (h *Handler) offerToOverwrite(r *http.Request, f *scheduleForm) {
	if current, resp := scheduleSubject.read(h, r, f.trimmed("name")); resp.Status < http.StatusBadRequest {
		f.Set("seen", current.Encode())
		f.Set("overwrites", "1")
	}
}

// buildScheduleSpec converts the form to a schedule spec for the API. When it edits a schedule, the
// fields that the form does not show keep their values.
func (h *Handler) buildScheduleSpec(ctx context.Context, f *scheduleForm) (map[string]any, error) {
	spec := make(map[string]any)
	if f.Old {
		s, err := h.getSchedule(ctx, f.trimmed("name"))
		if err != nil {
			return nil, err
		}
		if err := specToMap(s.GetSpec(), &spec); err != nil {
			return nil, err
		}
		f.setUneditedFields(s, h.featureLevel(ctx))
		if f.Locked {
			f.Why = "Nothing was saved."
		}
		task, _ := spec["task"].(map[string]any)
		if task == nil {
			task = make(map[string]any)
		}
		f.editTask(task, s.GetSpec().GetTask())
		spec["task"] = task
	} else {
		spec["task"] = f.taskSpec()
	}
	for _, name := range []string{"cron", "time_zone", "overlap", "misfire"} {
		spec[name] = f.trimmed(name)
	}
	if spec["misfire"] != "MISFIRE_ALL" {
		delete(spec, "max_misfires")
	}
	return spec, nil
}

func specToMap(spec *taskraftv1.ScheduleSpec, out *map[string]any) error {
	data, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(spec)
	if err != nil {
		return err
	}
	return json.Unmarshal(data, out)
}
