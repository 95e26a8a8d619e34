package cron

import (
	"strings"
	"time"
)

// ParseLocalTime parses a date, or a date and a time, without a zone, and reports whether the text
// is one. It returns the instant at which a rule in zone fires for that wall-clock time (see
// [ResolveLocalTime]).
func ParseLocalTime(text string, zone *time.Location) (time.Time, bool) {
	for _, layout := range []string{time.DateOnly, "2006-01-02 15:04", time.DateTime} {
		if at, err := time.Parse(layout, strings.Replace(text, "T", " ", 1)); err == nil {
			return ResolveLocalTime(at, zone), true
		}
	}
	return time.Time{}, false
}
