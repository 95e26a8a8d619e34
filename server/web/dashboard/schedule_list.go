package dashboard

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/cluster/cron"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/input/cmdline"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// scheduleRow is a schedule with its next fire times in its own time zone.
type scheduleRow struct {
	*taskraftv1.Schedule
	Zone string
	Next []zonedTime
	Own  bool // the viewer's token created the schedule, and so may edit and delete it
}

// zonedTime is a time as text for display, and in RFC 3339 for scripts.
type zonedTime struct{ Text, ISO string }

// scheduleListPage is one page of the schedules. The failing schedules come first, and the others
// follow in the order of their names.
type scheduleListPage struct {
	listRange
	Rows []scheduleRow
}

// loadScheduleList returns the page at the offset in the parameter "from", or else the page with the
// schedule that the parameter "show" names.
func (h *Handler) loadScheduleList(r *http.Request) (string, any, error) {
	all := h.sortedSchedules(r.Context())
	paging := newListPaging(r, pageSize)
	shownName := r.URL.Query().Get("show")
	if i := slices.IndexFunc(all, func(s *fsm.Schedule) bool { return s.Name == shownName }); i >= 0 {
		paging.offset = i - i%paging.size
	}
	page := new(scheduleListPage)
	all, page.listRange = paginate(all, paging, "schedules")
	who := requestViewer(r)
	for _, stored := range all {
		resp, err := h.schedules.GetSchedule(r.Context(), &taskraftv1.GetScheduleRequest{Name: stored.Name, Next: 5, Consistency: stale})
		if err != nil { // the schedule was deleted after the list was read
			continue
		}
		s := resp.GetSchedule()
		zone := s.GetSpec().GetTimeZone()
		row := scheduleRow{Schedule: s, Zone: zoneName(zone), Next: formatInZone(toTimes(s.GetNextTimes()), zone)}
		row.Own = who.created(stored.Maker)
		page.Rows = append(page.Rows, row)
	}
	return "Schedules", page, nil
}

// sortedSchedules returns all schedules that the viewer may see, the failing ones first. It reads
// the state, because the API's list has no runs, and computes the next fire time of every schedule.
func (h *Handler) sortedSchedules(ctx context.Context) []*fsm.Schedule {
	var failing, others []*fsm.Schedule
	h.readState(ctx, func(m stateview.View) {
		for s := range m.Schedules() {
			if text, _ := describeScheduleFailure(s); text != "" {
				failing = append(failing, s)
			} else {
				others = append(others, s)
			}
		}
	})
	return append(failing, others...)
}

func zoneName(zone string) string {
	if zone == "" {
		return "UTC"
	}
	return zone
}

func toTimes(in []*timestamppb.Timestamp) []time.Time {
	var out []time.Time
	for _, t := range in {
		out = append(out, t.AsTime())
	}
	return out
}

// formatInZone formats the fire times of one schedule in its zone. It includes seconds if any of
// the times has them.
func formatInZone(all []time.Time, zone string) []zonedTime {
	location, err := cron.LoadZone(zone)
	if err != nil { // the zone may come from another version's time zone database
		location = time.UTC
	}
	layout := "Mon 2 Jan 2006, 15:04 MST"
	for _, t := range all {
		if t.Second() != 0 {
			layout = "Mon 2 Jan 2006, 15:04:05 MST"
		}
	}
	var out []zonedTime
	for _, t := range all {
		out = append(out, zonedTime{t.In(location).Format(layout), t.UTC().Format(time.RFC3339)})
	}
	return out
}

// inScheduleZone formats a time in a schedule's zone. It returns nil if the time is not set.
func inScheduleZone(s *taskraftv1.Schedule, t *timestamppb.Timestamp) *zonedTime {
	if t == nil {
		return nil
	}
	return &formatInZone([]time.Time{t.AsTime()}, s.GetSpec().GetTimeZone())[0]
}

// InZone formats a time in the schedule's zone. It returns nil if the time is not set.
func (s scheduleRow) InZone(t *timestamppb.Timestamp) *zonedTime {
	return inScheduleZone(s.Schedule, t)
}

// Ended reports whether the schedule has an end, and no fire time is left before it.
func (s scheduleRow) Ended() bool {
	end := s.GetSpec().GetEndTime()
	isActive := !s.GetPaused() && s.GetDormantSince() == nil // otherwise the API omits the next times
	return end != nil && (end.AsTime().Before(time.Now()) || (isActive && len(s.Next) == 0))
}

// Queue returns the queue of the schedule's tasks.
func (s scheduleRow) Queue() string {
	if q := s.GetSpec().GetTask().GetQueue(); q != "" {
		return q
	}
	return "default"
}

// NewestRun returns the finished run that was created last, or nil. After a retry, LastRun can be
// an older run.
func (s scheduleRow) NewestRun() *taskraftv1.ScheduleRun {
	newest := s.GetLastRun()
	for _, r := range s.GetHistory() {
		if r.GetTask() > newest.GetTask() {
			newest = r
		}
	}
	return newest
}

// Command returns the command line of the schedule's tasks, or their payload. It returns "" to a
// viewer who may not read them.
func (s scheduleRow) Command() string {
	t := s.GetSpec().GetTask()
	return cmdline.Summary(t.GetKind(), t.GetPayload())
}

// outcomes returns the states of the finished runs, newest first.
func (s scheduleRow) outcomes() (out []fsm.State) {
	for _, r := range s.GetHistory() {
		if r.GetTask() != 0 {
			out = append(out, fsm.State(r.GetState()))
		}
	}
	return out
}

// Failing describes the schedule's recent failures, or returns "" if it is not failing.
func (s scheduleRow) Failing() string { return scheduleFailureText(s.outcomes()) }

// Score describes how many of the recent runs succeeded.
func (s scheduleRow) Score() string {
	all := s.outcomes()
	if len(all) == 0 {
		return "no run has finished yet"
	}
	good := slices.DeleteFunc(slices.Clone(all), func(s fsm.State) bool { return s != fsm.Succeeded })
	return formatNumber(len(good)) + " of " + plural(len(all), "run") + " succeeded"
}

// Strip returns the runs that the page draws as a row of status marks: the recent runs, oldest
// first, followed by the unfinished ones.
func (s scheduleRow) Strip() []*taskraftv1.ScheduleRun {
	runs := slices.Clone(s.GetHistory())
	slices.Reverse(runs)
	return append(runs, s.GetActiveRuns()...)
}

// UnfinishedExcerpt tells how many of the schedule's unfinished runs are in its Strip.
func (s scheduleRow) UnfinishedExcerpt() listExcerpt {
	filter := url.Values{"queue": {s.Queue()}, "state": {strings.Join(unfinishedStates, ",")}}
	if kind := s.GetSpec().GetTask().GetKind(); kind != "" {
		filter.Set("kind", kind)
	}
	return listExcerpt{"unfinished runs", len(s.GetActiveRuns()), int(s.GetActiveCount()), pageURL("ui/tasks", filter)}
}
