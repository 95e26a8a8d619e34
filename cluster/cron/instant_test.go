package cron

import (
	"fmt"
	"testing"
	"time"
)

// ResolveLocalTime agrees with the fire time of a daily rule, even when the clocks jump.
func TestResolveLocalTime(t *testing.T) {
	for _, tt := range []struct{ zone, local, want string }{
		{"Europe/Berlin", "2026-03-28 02:30", "2026-03-28T02:30:00+01:00"},
		{"Europe/Berlin", "2026-03-29 02:00", "2026-03-29T03:00:00+02:00"},
		{"Europe/Berlin", "2026-03-29 02:30", "2026-03-29T03:00:00+02:00"},
		{"Europe/Berlin", "2026-03-29 03:30", "2026-03-29T03:30:00+02:00"},
		{"Europe/Berlin", "2026-10-25 02:30", "2026-10-25T02:30:00+02:00"},
		{"Europe/Berlin", "2026-10-25 03:00", "2026-10-25T03:00:00+01:00"},
		{"America/New_York", "2026-03-08 02:30", "2026-03-08T03:00:00-04:00"},
		{"America/Sao_Paulo", "2018-11-04 00:00", "2018-11-04T01:00:00-02:00"},
	} {
		local, err := time.Parse("2006-01-02 15:04", tt.local)
		if err != nil {
			t.Fatal(err)
		}
		rule, err := Parse(fmt.Sprintf("%d %d * * *", local.Minute(), local.Hour()), tt.zone)
		if err != nil {
			t.Fatal(err)
		}
		got := ResolveLocalTime(local, rule.zone)
		if fires, _ := rule.Next(got.Add(-12 * time.Hour)); got.Format(time.RFC3339) != tt.want || !fires.Equal(got) {
			t.Errorf("%s in %s: got %s, want %s; the rule fires at %s", tt.local, tt.zone, got, tt.want, fires)
		}
	}
}
