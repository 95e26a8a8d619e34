package submitcmd

import (
	"testing"
	"time"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings/settingstest"
)

// Durations and times are parsed correctly in the forms that users type, or paste from date(1).
func TestDurationAndTimeFormats(t *testing.T) {
	t.Setenv("TZ", "UTC")
	christmas := time.Date(2026, 12, 24, 18, 0, 0, 0, time.UTC)
	for _, tt := range []struct {
		flag, typed string
		want        any // a string is a part of the expected error
	}{
		{"timeout", "2h", 2 * time.Hour},
		{"delay", "1d", 24 * time.Hour},
		{"delay", "2 days", 48 * time.Hour},
		{"timeout", "90 min", 90 * time.Minute},
		{"timeout", "1h 30m", 90 * time.Minute},
		{"timeout", "5M", "not a duration with a unit"},
		{"at", "2026-12-24T18:00:00z", christmas},
		{"at", "2026-12-24 18:00:00+00:00", christmas},
		{"at", "2026-12-24T18:00:00+0100", christmas.Add(-time.Hour)},
		{"at", "Thu Dec 24 18:00:00 UTC 2026", christmas},
		{"at", "2026-12-24 18:00", "a time without a zone"},
	} {
		f := new(Flags)
		problems := settingstest.Resolve(f.Rows(), nil, "--"+tt.flag+"="+tt.typed)
		got := map[string]any{"timeout": f.timeout, "delay": f.delay, "at": f.at.UTC()}[tt.flag]
		settingstest.Check(t, tt.flag, tt.typed, problems, got, tt.want)
	}
}
