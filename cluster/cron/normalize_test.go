package cron

import (
	"archive/zip"
	"strings"
	"testing"
)

func TestNormalize(t *testing.T) {
	tests := []struct{ expr, zone, rule, in string }{
		{"30 2 * * MON-FRI", "Europe/Berlin", "30 2 * * MON-FRI", "Europe/Berlin"},
		// unchanged, because Parse accepts it and it may be stored in this form
		{"30 2 * * mon-fri", "", "30 2 * * mon-fri", ""},
		{"0 9 * * Monday", "utc", "0 9 * * MON", "UTC"},
		{"0 9 * * Monday,thurs", "", "0 9 * * MON,THU", ""},
		{"0 9 * January-march *", "", "0 9 * JAN-MAR *", ""},
		{"0 9 * * SAT-SUN", "", "0 9 * * 6,0", ""},
		{"0 9 * * Fri-Mon/2,WED", "", "0 9 * * 5,0,WED", ""},
		{"0 9 * * Friday#2", "", "0 9 * * FRI#2", ""},
		{" @daily ", "", "@daily", ""},
		{"@every 1 day", "", "@every 24h0m0s", ""},
		{"CRON_TZ=Europe/Berlin 0 9 * * *", "", "0 9 * * *", "Europe/Berlin"},
		{"TZ=europe/berlin @daily", "Europe/Berlin", "@daily", "Europe/Berlin"},
		{"0 9 * * *", "america/port-au-prince", "0 9 * * *", "America/Port-au-Prince"},
	}
	for _, tt := range tests {
		t.Run(tt.expr+" "+tt.zone, func(t *testing.T) {
			rule, in, err := Normalize(tt.expr, tt.zone)
			if err != nil || rule != tt.rule || in != tt.in {
				t.Fatalf("got %q in %q, %v, want %q in %q", rule, in, err, tt.rule, tt.in)
			}
			if _, err := Parse(rule, in); err != nil {
				t.Errorf("Parse does not take it: %v", err)
			}
		})
	}
}

// A day range that wraps around Sunday fires on each of its days.
func TestRangeAcrossSundayFires(t *testing.T) {
	expr, zone, err := Normalize("0 9 * * SAT-SUN", "")
	if err != nil {
		t.Fatal(err)
	}
	for i, next := range mustParse(t, expr, zone).Upcoming(mustParseTime(t, "2026-12-21T00:00:00Z"), 4) {
		want := []string{"2026-12-26", "2026-12-27", "2027-01-02", "2027-01-03"}[i]
		if got := next.Format("2006-01-02"); got != want {
			t.Errorf("fires on %s, want %s", got, want)
		}
	}
}

func TestNormalizeRejectsInvalidInput(t *testing.T) {
	for _, tt := range []struct{ expr, zone, want string }{
		{"* * * * *", "Local", "differs between masters"},
		{"* * * * *", "localtime", "differs between masters"},
		{"* * * * *", "Mars/Base", `unknown time zone "Mars/Base"`},
		{"* * * * *", "berlin", "want Europe/Berlin"},
		{"* * * * *", "new york", "want America/New_York"},
		{"CRON_TZ=Europe/Berlin * * * * *", "UTC", "want one of them"},
		{"* * * * Mittwoch", "", "field 5 (day of week)"},
		{"22-2 * * * *", "", "runs backwards"},
		{"* * * * * *", "", "got 6 fields"},
		{"@every day", "", "whole seconds"},
		{"", "", "got 0 fields"},
	} {
		if rule, in, err := Normalize(tt.expr, tt.zone); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("Typed(%q, %q) = %q, %q, %v, want %q", tt.expr, tt.zone, rule, in, err, tt.want)
		}
	}
}

// TestNormalizeZoneRestoresCase tries the lower-case name of every zone in the embedded tz
// database.
func TestNormalizeZoneRestoresCase(t *testing.T) {
	all, err := zip.OpenReader("../../internal/clock/zones/tzdata.zip")
	if err != nil {
		t.Fatal(err)
	}
	defer all.Close()
	for _, f := range all.File {
		if f.Name == "+VERSION" {
			continue
		}
		if got, err := NormalizeZone(strings.ToLower(f.Name)); err != nil || got != f.Name {
			t.Errorf("NormalizeZone(%q) = %q, %v, want %q", strings.ToLower(f.Name), got, err, f.Name)
		}
	}
}
