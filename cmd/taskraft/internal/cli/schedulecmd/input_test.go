package schedulecmd

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings/settingstest"
)

// The example file in the schedules guide passes validation.
func TestDocumentedScheduleFileIsValid(t *testing.T) {
	page, err := os.ReadFile(filepath.Join("..", "..", "..", "..", "..", "docs/guides/schedules.md"))
	if err != nil {
		t.Fatal(err)
	}
	file := regexp.MustCompile("(?s)```yaml\n(.*?)```").FindSubmatch(page)
	if file == nil {
		t.Fatal("the page shows no file")
	}
	all, err := readSchedules(strings.NewReader(string(file[1])), "page.yaml")
	if err == nil {
		_, err = checkSchedules(all)
	}
	if err != nil || len(all) != 2 || all[1].Task.Queue != "feeds" {
		t.Errorf("error %v, schedules %v", err, all)
	}
}

func TestCronAndZoneSpellings(t *testing.T) {
	t.Setenv("TZ", "UTC")
	for _, tt := range []struct{ cron, zone, wantRule, wantZone, refusal string }{
		{"@daily", "utc", "@daily", "UTC", ""},
		{"@daily ", "europe/berlin", "@daily", "Europe/Berlin", ""},
		{"CRON_TZ=Europe/Berlin 0 9 * * *", "", "0 9 * * *", "Europe/Berlin", ""},
		{"0 9 * * Monday", "", "0 9 * * MON", "", ""},
		{"0 9 * * SAT-SUN", "", "0 9 * * 6,0", "", ""},
		{"@daily", "localtime", "", "", "differs between masters"},
		{"CRON_TZ=Europe/Berlin 0 9 * * *", "UTC", "", "", "want one of them"},
	} {
		f := new(scheduleFlags)
		args := []string{"--cron=" + tt.cron}
		if tt.zone != "" {
			args = append(args, "--time-zone="+tt.zone)
		}
		var problems strings.Builder
		problems.WriteString(settingstest.Resolve(f.rows(), nil, args...))
		for _, p := range f.check() {
			problems.WriteString(p.String())
		}
		switch {
		case tt.refusal != "":
			settingstest.Check(t, "cron", tt.cron+" "+tt.zone, problems.String(), nil, tt.refusal)
		case problems.String() != "" || f.cron != tt.wantRule || f.zone != tt.wantZone:
			t.Errorf("%s in %s: got %q in %q, %s", tt.cron, tt.zone, f.cron, f.zone, problems.String())
		}
	}
}

func TestScheduleKeysIgnoreCaseAndSeparators(t *testing.T) {
	for key, want := range map[string]string{"timeZone": "time_zone", "Run-At-Create": "run_at_create", "cron": "cron", "time": "", "queue": ""} {
		if got := canonicalScheduleKey(key); got != want {
			t.Errorf("%s is read as %q, want %q", key, got, want)
		}
	}
}
