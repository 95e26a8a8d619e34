package quantity

import (
	"errors"
	"regexp"
	"strings"
	"time"
)

// wantTimeFormat is the form that ParseTime suggests in its errors.
const wantTimeFormat = "RFC 3339 like 2026-01-31T09:00:00Z"

// timestampPattern matches RFC 3339 and its variants, optionally after a day of the week. It
// captures the date, the time and the zone.
var timestampPattern = regexp.MustCompile(`^(?:[A-Za-z]{3,9},? )?([0-9]{4}-[0-9]{2}-[0-9]{2})(?:[Tt _]([0-9]{2}(?::[0-9]{2}(?::[0-9]{2}(?:[.,][0-9]+)?)?)?))? ?(.*)$`)

// offsetPattern matches a numeric zone offset, and captures its hours and minutes.
var offsetPattern = regexp.MustCompile(`^([+-][0-9]{2}):?([0-9]{2})?(?: .*)?$`)

// dateCommandLayouts are the output formats of date, of date -R, and of date in English locales,
// without the day of the week. The layouts with offsets come first, because +0000 would also parse
// as a zone's name.
var dateCommandLayouts = []string{
	"2 Jan 2006 15:04:05 -0700", "Jan 2 15:04:05 -07 2006", "Jan 2 03:04:05 PM -07 2006",
	"Jan 2 15:04:05 MST 2006", "Jan 2 03:04:05 PM MST 2006", "2 Jan 2006 03:04:05 PM MST", "2 Jan 2006 15:04:05 MST",
	// Layouts without a zone, so that the error can name the missing zone.
	"Jan 2 15:04:05 2006", "Jan 2 03:04:05 PM 2006", "2 Jan 2006 15:04:05", "2 Jan 2006 03:04:05 PM",
}

var weekdayPattern = regexp.MustCompile(`^(?i:mon|tue|wed|thu|fri|sat|sun)[a-z]*,? `)

// ParseTime parses a point in time. It accepts RFC 3339, also with a space or lower-case letters,
// without seconds, or with an offset such as +0100, and the output of date. A zone name must be
// UTC, GMT or one of local's. A time without a zone is rejected.
func ParseTime(s string, local *time.Location) (time.Time, error) {
	s = strings.Join(strings.Fields(s), " ")
	if m := timestampPattern.FindStringSubmatch(s); m != nil {
		return parseTimestampParts(m[1], m[2], m[3], local)
	}
	s = weekdayPattern.ReplaceAllString(s, "")
	for _, layout := range dateCommandLayouts {
		t, err := time.ParseInLocation(layout, s, local)
		if err != nil {
			continue
		}
		if !strings.Contains(layout, "MST") && !strings.Contains(layout, "-07") {
			return time.Time{}, missingZoneError("2026-01-31T09:00:00")
		}
		return checkZoneKnown(t, local)
	}
	return time.Time{}, &ParseError{Problem: "not a time", Want: wantTimeFormat}
}

// parseTimestampParts parses the parts that timestampPattern has captured, after normalizing them
// to RFC 3339.
func parseTimestampParts(date, clock, zone string, local *time.Location) (time.Time, error) {
	switch {
	case clock == "" && zone == "":
		return time.Time{}, &ParseError{Problem: "a date without a time and a zone", Want: "both, as in " + date + "T00:00:00Z"}
	case clock == "":
		return time.Time{}, &ParseError{Problem: "not a time", Want: wantTimeFormat}
	}
	clock = strings.Replace(clock, ",", ".", 1)
	for len(clock) < len("15:04:05") {
		clock += ":00"
	}
	if zone == "" {
		return time.Time{}, missingZoneError(date + "T" + clock)
	}
	layout, text := time.RFC3339Nano, date+"T"+clock
	switch m := offsetPattern.FindStringSubmatch(zone); {
	case strings.EqualFold(zone, "Z"):
		text += "Z"
	case m != nil && m[2] == "":
		text += m[1] + ":00"
	case m != nil:
		text += m[1] + ":" + m[2]
	default:
		layout = "2006-01-02T15:04:05.999999999 MST"
		text = text + " " + strings.ToUpper(zone)
	}
	t, err := time.ParseInLocation(layout, text, local)
	if err != nil {
		return time.Time{}, &ParseError{Problem: "not a time", Want: wantTimeFormat}
	}
	return checkZoneKnown(t, local)
}

func missingZoneError(example string) error {
	return &ParseError{Problem: "a time without a zone", Want: example + "Z for UTC, or an offset as in " + example + "+01:00"}
}

// checkZoneKnown rejects a time whose zone name is unknown in local, because package time would
// treat that zone as UTC.
func checkZoneKnown(t time.Time, local *time.Location) (time.Time, error) {
	name, seconds := t.Zone()
	if name == "" || name == "UTC" || name == "GMT" || seconds != 0 || t.Location() == local {
		return t, nil
	}
	return time.Time{}, &ParseError{Problem: "unknown time zone " + name, Want: "an offset, as in 2026-01-31T09:00:00+01:00"}
}

// ParseTimeOrAgo parses a time as ParseTime does, or "now", or a duration that means that long
// before now.
func ParseTimeOrAgo(s string, now time.Time, local *time.Location) (time.Time, error) {
	text := strings.TrimSpace(s)
	if strings.EqualFold(text, "now") {
		return now, nil
	}
	if d, err := ParseDuration(strings.TrimSuffix(text, " ago")); err == nil && d >= 0 {
		return now.Add(-d), nil
	}
	t, err := ParseTime(text, local)
	if parseErr, ok := errors.AsType[*ParseError](err); ok && parseErr.Want == wantTimeFormat {
		parseErr.Want += ", or a duration like 90m or 1d, meaning that long ago"
	}
	return t, err
}
