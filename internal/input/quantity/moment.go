package quantity

import (
	"errors"
	"regexp"
	"strings"
	"time"
)

// wantTimeFormat is what Time asks for.
const wantTimeFormat = "RFC 3339 like 2026-01-31T09:00:00Z"

// timestampPattern is RFC 3339 and its relatives: date, time, zone. A day of the week may stand
// before it.
var timestampPattern = regexp.MustCompile(`^(?:[A-Za-z]{3,9},? )?([0-9]{4}-[0-9]{2}-[0-9]{2})(?:[Tt _]([0-9]{2}(?::[0-9]{2}(?::[0-9]{2}(?:[.,][0-9]+)?)?)?))? ?(.*)$`)

// offsetPattern is a zone as hours and minutes.
var offsetPattern = regexp.MustCompile(`^([+-][0-9]{2}):?([0-9]{2})?(?: .*)?$`)

// dateCommandLayouts are the forms of date, of date -R, and of date in English locales, without
// the day of the week. Offsets come first: +0000 would also pass for a zone's name.
var dateCommandLayouts = []string{
	"2 Jan 2006 15:04:05 -0700", "Jan 2 15:04:05 -07 2006", "Jan 2 03:04:05 PM -07 2006",
	"Jan 2 15:04:05 MST 2006", "Jan 2 03:04:05 PM MST 2006", "2 Jan 2006 03:04:05 PM MST", "2 Jan 2006 15:04:05 MST",
	// Without a zone: to say so.
	"Jan 2 15:04:05 2006", "Jan 2 03:04:05 PM 2006", "2 Jan 2006 15:04:05", "2 Jan 2006 03:04:05 PM",
}

var weekdayPattern = regexp.MustCompile(`^(?i:mon|tue|wed|thu|fri|sat|sun)[a-z]*,? `)

// ParseTime reads a moment: RFC 3339, the same with a blank or lower-case letters, with or
// without seconds, with an offset such as +0100, and what date prints. Names of zones
// are known if they are UTC, GMT or one of here. A time without a zone is refused.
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

// parseTimestampParts joins the parts of a moment again, as RFC 3339 has them.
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
		layout, text = "2006-01-02T15:04:05.999999999 MST", text+" "+strings.ToUpper(zone)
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

// checkZoneKnown refuses a time whose zone has a name that means nothing here: package time
// would take it for UTC.
func checkZoneKnown(t time.Time, local *time.Location) (time.Time, error) {
	name, seconds := t.Zone()
	if name == "" || name == "UTC" || name == "GMT" || seconds != 0 || t.Location() == local {
		return t, nil
	}
	return time.Time{}, &ParseError{Problem: "unknown time zone " + name, Want: "an offset, as in 2026-01-31T09:00:00+01:00"}
}

// ParseTimeOrAgo reads a moment as Time does, or a duration for so long before now.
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
