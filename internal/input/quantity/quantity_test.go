package quantity

import (
	"errors"
	"strings"
	"testing"
	"time"
)

// checkParseError checks that err is a *ParseError that names both the problem and the expected
// form, and contains want.
func checkParseError(t *testing.T, err error, want string) {
	t.Helper()
	parseErr, ok := errors.AsType[*ParseError](err)
	switch {
	case !ok:
		t.Errorf("the error is no *Invalid: %v", err)
	case parseErr.Problem == "" || parseErr.Want == "":
		t.Errorf("%+v lacks the cause or the right form", parseErr)
	case !strings.Contains(err.Error(), want):
		t.Errorf("got %q, want %q in it", err, want)
	}
}

func TestParseDuration(t *testing.T) {
	const day = 24 * time.Hour
	for text, want := range map[string]time.Duration{
		"2h": 2 * time.Hour, "1d": day, "2 days": 2 * day, "90 min": 90 * time.Minute, "1h 30m": 90 * time.Minute, "2w": 14 * day,
		"1h30m": 90 * time.Minute, "1.5h": 90 * time.Minute, "0.5d": 12 * time.Hour, "1d12h": 36 * time.Hour, " 5 s ": 5 * time.Second,
		"1 week 2 days": 9 * day, "100ms": 100 * time.Millisecond, "3 hrs": 3 * time.Hour, "2H": 2 * time.Hour, "5 Minutes": 5 * time.Minute,
		"-5s": -5 * time.Second, "0s": 0, "7µs": 7 * time.Microsecond, "1 us": time.Microsecond, "0.1w": 16*time.Hour + 48*time.Minute,
	} {
		if got, err := ParseDuration(text); err != nil || got != want {
			t.Errorf("Duration(%q) = %v, %v, want %v", text, got, err, want)
		}
	}
	for text, want := range map[string]string{
		"": "unit", " ": "unit", "10": "unit", "0": "unit", "h": "unit", "1e9h": "unit", "NaN": "unit", "１０s": "unit", "1h30": "unit",
		"5M": "unit", "1 month": "unit", "2y": "unit", "1,5h": "unit", "1:30": "unit", "1s,2s": "unit", "1ds": "unit",
		"300y": "unit", "200000d": "292 years", "100000d 100000d": "292 years",
	} {
		if got, err := ParseDuration(text); err == nil {
			t.Errorf("Duration(%q) = %v", text, got)
		} else {
			checkParseError(t, err, want)
		}
	}
}

func TestParseSize(t *testing.T) {
	for text, want := range map[string]int64{
		"10 MB": 10_000_000, "10mb": 10_000_000, "10Mi": 10 << 20, "1.5GiB": 3 << 29, "64KiB": 64 << 10, "1kB": 1000, "1KB": 1000,
		"0": 0, "0B": 0, "1000": 1000, "12 bytes": 12, "2 tib": 2 << 40, "1.3GiB": 1395864371, "0.1kB": 100, "9223372036854775807": 1<<63 - 1,
	} {
		if got, err := ParseSize(text); err != nil || got != want {
			t.Errorf("Size(%q) = %d, %v, want %d", text, got, err, want)
		}
	}
	for text, want := range map[string]string{
		"": "not a size", "MiB": "not a size", "-1": "not a size", "+1": "not a size", "0x10": "not a size", "10Q": "not a size", "1.5": "not a size",
		"1.5B": "not a size", "1,000": "not a size", "1_000": "not a size", "1e6": "not a size", "10 M B": "not a size",
		"10M": "10MB for powers of 1000, or 10MiB", "4k": "4KB for powers of 1000, or 4KiB", "1.5g": "1.5GB",
		"99999999999999TiB": "too large", "9223372036854775808": "too large",
	} {
		if got, err := ParseSize(text); err == nil {
			t.Errorf("Size(%q) = %d", text, got)
		} else {
			checkParseError(t, err, want)
		}
	}
}

func TestParseRate(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"100/s": time.Second, "100/sec": time.Second, "100/min": time.Minute, "100 per minute": time.Minute, "100/10s": 10 * time.Second,
		"100 / h": time.Hour, "100/second": time.Second, "100 Per Day": 24 * time.Hour, "100/100ms": 100 * time.Millisecond,
	} {
		if n, period, err := ParseRate(text); err != nil || n != 100 || period != want {
			t.Errorf("Rate(%q) = %d, %v, %v, want 100 and %v", text, n, period, err, want)
		}
	}
	for _, text := range []string{"", "100", "100/", "/s", "-1/s", "1.5/s", "100/0s", "100/-1s", "100/M", "100s", "100pers", "99999999999999999999/s"} {
		if n, period, err := ParseRate(text); err == nil {
			t.Errorf("Rate(%q) = %d, %v", text, n, period)
		} else {
			checkParseError(t, err, "N/PERIOD")
		}
	}
}

func TestParseBool(t *testing.T) {
	for text, want := range map[string]bool{
		"true": true, "TRUE": true, "True": true, "yes": true, "on": true, "1": true,
		"false": false, "False": false, "FALSE": false, "no": false, "Off": false, "0": false,
	} {
		if got, err := ParseBool(text); err != nil || got != want {
			t.Errorf("Switch(%q) = %v, %v, want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "2", "maybe", "truee"} {
		if got, err := ParseBool(text); err == nil {
			t.Errorf("Switch(%q) = %v", text, got)
		} else {
			checkParseError(t, err, "true or false")
		}
	}
}

func TestParseTime(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	const six = "2026-12-24T18:00:00Z"
	for text, want := range map[string]string{
		six: six, "2026-12-24T18:00:00z": six, "2026-12-24t18:00:00Z": six,
		"2026-12-24 18:00:00+00:00":       six,                    // date --rfc-3339=seconds
		"2026-12-24T18:00:00+0100":        "2026-12-24T17:00:00Z", // date +%FT%T%z
		"2026-12-24T18:00+01:00":          "2026-12-24T17:00:00Z", // date -Iminutes
		"2026-12-24T18-05":                "2026-12-24T23:00:00Z", // date -Ihours, and PostgreSQL
		"2026-12-24T18:00:00,5+00:00":     "2026-12-24T18:00:00.5Z",
		"2026-12-24 18:00:00 +0000 UTC":   six, // Go
		"2026-12-24 18:00 utc":            six,
		"Thu 2026-12-24 18:00:00 UTC":     six, // systemctl, and taskraft schedule next
		"2026-12-24 19:00:00.000 CET":     six, // taskraft task get
		"Thu Dec 24 18:00:00 UTC 2026":    six, // date
		"Fri Dec  4 18:00:00 UTC 2026":    "2026-12-04T18:00:00Z",
		"Thu Dec 24 19:00:00 CET 2026":    six,
		"Thu Dec 24 06:00:00 PM UTC 2026": six,
		"Thu, 24 Dec 2026 19:00:00 +0100": six, // date -R
		"Thu, 24 Dec 2026 18:00:00 +0000": six,
		"Thu Dec 24 21:00:00 +03 2026":    six, // date in Istanbul
		"Thu, 24 Dec 2026 18:00:00 GMT":   six, // HTTP
		"Sat Jul 4 20:00:00 CEST 2026":    "2026-07-04T18:00:00Z",
	} {
		if got, err := ParseTime(text, berlin); err != nil || got.UTC().Format(time.RFC3339Nano) != want {
			t.Errorf("Time(%q) = %v, %v, want %s", text, got, err, want)
		}
	}
	for text, want := range map[string]string{
		"2026-12-24 18:00":             "without a zone, want 2026-12-24T18:00:00Z for UTC",
		"2026-12-24T18:00:00":          "without a zone",
		"Thu Dec 24 18:00:00 2026":     "without a zone",
		"2026-12-21":                   "both, as in 2026-12-21T00:00:00Z",
		"2026-12-24 18:00:00 PST":      "unknown time zone PST",
		"Thu Dec 24 18:00:00 EST 2026": "unknown time zone EST",
		"":                             "RFC 3339", "tomorrow": "RFC 3339", "24.12.2026 18:00": "RFC 3339", "12/24/2026": "RFC 3339", "1798135200": "RFC 3339",
		"2026-13-24T18:00:00Z": "RFC 3339", "2026-12-24T25:00:00Z": "RFC 3339", "2026-12-24 06:00 PM": "RFC 3339", "2026-12-24 Z": "RFC 3339",
	} {
		if got, err := ParseTime(text, berlin); err == nil {
			t.Errorf("Time(%q) = %v", text, got)
		} else {
			checkParseError(t, err, want)
		}
	}
}

func TestParseTimeOrAgo(t *testing.T) {
	now := time.Date(2026, 12, 22, 12, 0, 0, 0, time.UTC)
	for text, want := range map[string]time.Time{
		"1d": now.AddDate(0, 0, -1), "90m": now.Add(-90 * time.Minute), "0s": now, "now": now, "2 days ago": now.AddDate(0, 0, -2),
		"2026-12-21T00:00:00Z": now.Add(-36 * time.Hour),
	} {
		if got, err := ParseTimeOrAgo(text, now, time.UTC); err != nil || !got.Equal(want) {
			t.Errorf("Ago(%q) = %v, %v, want %v", text, got, err, want)
		}
	}
	for text, want := range map[string]string{"2026-12-21": "both", "10": "meaning that long ago", "-1h": "meaning that long ago"} {
		if got, err := ParseTimeOrAgo(text, now, time.UTC); err == nil {
			t.Errorf("Ago(%q) = %v", text, got)
		} else {
			checkParseError(t, err, want)
		}
	}
}
