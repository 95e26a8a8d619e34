package dashboard

import (
	"net/http"
	"net/url"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/cluster/cron"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/input/cmdline"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// scheduleRow is a schedule with its next fire times in its own time zone.
type scheduleRow struct {
	*taskraftv1.Schedule
	Zone string
	Next []zonedTime
}

// zonedTime is a time as text for display, and in RFC 3339 for scripts.
type zonedTime struct{ Text, ISO string }

// scheduleListPage is one page of the schedules. Pages follow the order of names, and each page
// shows its failing schedules first.
type scheduleListPage struct {
	Rows  []scheduleRow
	First string // the URL of the first page; "" on that page
	Next  string // the URL of the next page, if any
}

func (h *Handler) loadScheduleList(r *http.Request) (string, any, error) {
	token := r.URL.Query().Get("page")
	list, err := h.schedules.ListSchedules(r.Context(), &taskraftv1.ListSchedulesRequest{PageSize: 4 * pageSize, PageToken: token, Consistency: stale})
	if err != nil {
		return "", nil, err
	}
	var out []scheduleRow
	for _, s := range list.GetSchedules() {
		resp, err := h.schedules.GetSchedule(r.Context(), &taskraftv1.GetScheduleRequest{Name: s.GetName(), Next: 5, Consistency: stale})
		if err != nil { // the schedule was deleted after the list was read
			continue
		}
		s := resp.GetSchedule()
		out = append(out, scheduleRow{s, zoneName(s.GetSpec().GetTimeZone()), formatInZone(toTimes(s.GetNextTimes()), s.GetSpec().GetTimeZone())})
	}
	slices.SortStableFunc(out, func(a, b scheduleRow) int { return min(len(b.Failing()), 1) - min(len(a.Failing()), 1) })
	page := &scheduleListPage{Rows: out}
	if token != "" {
		page.First = "ui/schedules"
	}
	if next := list.GetNextPageToken(); next != "" {
		page.Next = pageURL("ui/schedules", url.Values{"page": {next}})
	}
	return "Schedules", page, nil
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

// LastOne returns the schedule's last fire time in its own zone.
func (s scheduleRow) LastOne() zonedTime {
	if s.GetLastTime() == nil {
		return zonedTime{}
	}
	return formatInZone(toTimes([]*timestamppb.Timestamp{s.GetLastTime()}), s.GetSpec().GetTimeZone())[0]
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
