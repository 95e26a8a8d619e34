package dashboard

import (
	"net/url"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Fire times are shown in the schedule's zone, with seconds if any of them has seconds.
func TestFormatInZone(t *testing.T) {
	at := func(text string) time.Time {
		out, err := time.Parse(time.RFC3339, text)
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	for name, tt := range map[string]struct {
		zone string
		in   []time.Time
		want []zonedTime
	}{
		"a summer's day in Berlin": {"Europe/Berlin", []time.Time{at("2026-07-01T00:30:00Z")}, []zonedTime{{"Wed 1 Jul 2026, 02:30 CEST", "2026-07-01T00:30:00Z"}}},
		"two in a minute": {"", []time.Time{at("2026-07-01T00:30:00Z"), at("2026-07-01T00:30:30Z")}, []zonedTime{
			{"Wed 1 Jul 2026, 00:30:00 UTC", "2026-07-01T00:30:00Z"}, {"Wed 1 Jul 2026, 00:30:30 UTC", "2026-07-01T00:30:30Z"},
		}},
		"a zone that is not known here": {"Mars/Base", []time.Time{at("2026-07-01T00:30:00Z")}, []zonedTime{{"Wed 1 Jul 2026, 00:30 UTC", "2026-07-01T00:30:00Z"}}},
	} {
		t.Run(name, func(t *testing.T) {
			if diff := cmp.Diff(tt.want, formatInZone(tt.in, tt.zone)); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
}

// An invalid rule or zone gets an error at its field. A valid one gets a preview of ten fire times.
func TestSchedulePreviewTimes(t *testing.T) {
	for name, tt := range map[string]struct {
		cron, zone, wrong string
		times             int
	}{
		"a rule":         {"30 2 * * mon-fri", "europe/berlin", "", 10},
		"a short one":    {"@every 30s", "", "", 10},
		"never":          {"0 0 30 2 *", "", "", 0},
		"no rule":        {"at night", "", "cron", 0},
		"no such zone":   {"@daily", "Berlin/Europe", "time_zone", 0},
		"nothing at all": {"", "", "cron", 0},
	} {
		t.Run(name, func(t *testing.T) {
			f := newScheduleForm(&form{Values: url.Values{"cron": {tt.cron}, "time_zone": {tt.zone}}}, false)
			f.previewTimes()
			if len(f.Next) != tt.times || f.Never != (tt.times == 0 && tt.wrong == "") || (tt.wrong != "") != f.Bad() || (tt.wrong != "" && f.Wrong[tt.wrong] == "") {
				t.Errorf("got %d times, never %v, wrong %v", len(f.Next), f.Never, f.Wrong)
			}
		})
	}
}

// An older run that was retried does not hide the failure of the newest.
func TestScheduleNewestRun(t *testing.T) {
	retried := &taskraftv1.ScheduleRun{Task: 1, State: taskraftv1.TaskState_SUCCEEDED}
	dead := &taskraftv1.ScheduleRun{Task: 2, State: taskraftv1.TaskState_DEAD}
	row := scheduleRow{Schedule: &taskraftv1.Schedule{LastRun: retried, History: []*taskraftv1.ScheduleRun{retried, {Skipped: "OVERLAP"}, dead}}}
	if got := row.NewestRun(); got != dead {
		t.Errorf("got %v, want %v", got, dead)
	}
}

// Below this feature level, saving an application's schedule would take it from the application.
func TestApplicationScheduleIsLockedDuringAnUpgrade(t *testing.T) {
	for _, tt := range []struct {
		app   string
		level uint16
		want  bool
	}{{"shop", feature.CodeOwners - 1, true}, {"shop", feature.CodeOwners, false}, {"", feature.CodeOwners - 1, false}} {
		f := newScheduleForm(new(form), true)
		f.setUneditedFields(&taskraftv1.Schedule{App: tt.app}, tt.level)
		if f.Locked != tt.want {
			t.Errorf("%+v: got %t", tt, f.Locked)
		}
	}
}
