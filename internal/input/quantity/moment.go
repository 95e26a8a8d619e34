package quantity

import (
	"errors"
	"regexp"
	"strings"
	"time"
)

// momentForm is what Time asks for.
const momentForm = "RFC 3339 like 2026-01-31T09:00:00Z"

// stamp is RFC 3339 and its relatives: date, time, zone. A day of the week may stand
// before it.
var stamp = regexp.MustCompile(`^(?:[A-Za-z]{3,9},? )?([0-9]{4}-[0-9]{2}-[0-9]{2})(?:[Tt _]([0-9]{2}(?::[0-9]{2}(?::[0-9]{2}(?:[.,][0-9]+)?)?)?))? ?(.*)$`)

// offset is a zone as hours and minutes.
var offset = regexp.MustCompile(`^([+-][0-9]{2}):?([0-9]{2})?(?: .*)?$`)

// printed are the forms of date, of date -R, and of date in English locales, without
// the day of the week. Offsets come first: +0000 would also pass for a zone's name.
var printed = []string{
	"2 Jan 2006 15:04:05 -0700", "Jan 2 15:04:05 -07 2006", "Jan 2 03:04:05 PM -07 2006",
	"Jan 2 15:04:05 MST 2006", "Jan 2 03:04:05 PM MST 2006", "2 Jan 2006 03:04:05 PM MST", "2 Jan 2006 15:04:05 MST",
	// Without a zone: to say so.
	"Jan 2 15:04:05 2006", "Jan 2 03:04:05 PM 2006", "2 Jan 2006 15:04:05", "2 Jan 2006 03:04:05 PM",
}

var weekday = regexp.MustCompile(`^(?i:mon|tue|wed|thu|fri|sat|sun)[a-z]*,? `)

// ParseTime reads a moment: RFC 3339, the same with a blank or lower-case letters, with or
// without seconds, with an offset such as +0100, and what date prints. Names of zones
// are known if they are UTC, GMT or one of here. A time without a zone is refused.
func ParseTime(s string, here *time.Location) (time.Time, error) {
	s = strings.Join(strings.Fields(s), " ")
	if m := stamp.FindStringSubmatch(s); m != nil {
		return stamped(m[1], m[2], m[3], here)
	}
	s = weekday.ReplaceAllString(s, "")
	for _, form := range printed {
		t, err := time.ParseInLocation(form, s, here)
		if err != nil {
			continue
		}
		if !strings.Contains(form, "MST") && !strings.Contains(form, "-07") {
			return time.Time{}, noZone("2026-01-31T09:00:00")
		}
		return known(t, here)
	}
	return time.Time{}, &ParseError{Problem: "not a time", Want: momentForm}
}

// stamped joins the parts of a moment again, as RFC 3339 has them.
func stamped(date, clock, zone string, here *time.Location) (time.Time, error) {
	switch {
	case clock == "" && zone == "":
		return time.Time{}, &ParseError{Problem: "a date without a time and a zone", Want: "both, as in " + date + "T00:00:00Z"}
	case clock == "":
		return time.Time{}, &ParseError{Problem: "not a time", Want: momentForm}
	}
	clock = strings.Replace(clock, ",", ".", 1)
	for len(clock) < len("15:04:05") {
		clock += ":00"
	}
	if zone == "" {
		return time.Time{}, noZone(date + "T" + clock)
	}
	form, text := time.RFC3339Nano, date+"T"+clock
	switch m := offset.FindStringSubmatch(zone); {
	case strings.EqualFold(zone, "Z"):
		text += "Z"
	case m != nil && m[2] == "":
		text += m[1] + ":00"
	case m != nil:
		text += m[1] + ":" + m[2]
	default:
		form, text = "2006-01-02T15:04:05.999999999 MST", text+" "+strings.ToUpper(zone)
	}
	t, err := time.ParseInLocation(form, text, here)
	if err != nil {
		return time.Time{}, &ParseError{Problem: "not a time", Want: momentForm}
	}
	return known(t, here)
}

func noZone(example string) error {
	return &ParseError{Problem: "a time without a zone", Want: example + "Z for UTC, or an offset as in " + example + "+01:00"}
}

// known refuses a time whose zone has a name that means nothing here: package time
// would take it for UTC.
func known(t time.Time, here *time.Location) (time.Time, error) {
	name, seconds := t.Zone()
	if name == "" || name == "UTC" || name == "GMT" || seconds != 0 || t.Location() == here {
		return t, nil
	}
	return time.Time{}, &ParseError{Problem: "unknown time zone " + name, Want: "an offset, as in 2026-01-31T09:00:00+01:00"}
}

// ParseTimeOrAgo reads a moment as Time does, or a duration for so long before now.
func ParseTimeOrAgo(s string, now time.Time, here *time.Location) (time.Time, error) {
	text := strings.TrimSpace(s)
	if strings.EqualFold(text, "now") {
		return now, nil
	}
	if d, err := ParseDuration(strings.TrimSuffix(text, " ago")); err == nil && d >= 0 {
		return now.Add(-d), nil
	}
	t, err := ParseTime(text, here)
	if bad, ok := errors.AsType[*ParseError](err); ok && bad.Want == momentForm {
		bad.Want += ", or a duration like 90m or 1d, meaning that long ago"
	}
	return t, err
}
