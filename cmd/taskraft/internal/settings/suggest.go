package settings

import (
	"errors"
	"iter"
	"strings"
	"time"

	"github.com/taskraft/taskraft/internal/input/suggest"
)

// Nearest returns the known name that is most similar to given, or "" if none is close enough to be
// a likely typo.
func Nearest(given string, known iter.Seq[string]) string { return suggest.Closest(given, known) }

// withSuggestion adds a guess at the intended value to err, if err is an *Invalid. The guess need
// not be valid.
func withSuggestion(err error, wrong, right string) error {
	if bad, ok := errors.AsType[*Invalid](err); ok {
		bad.Wrong, bad.Right = wrong, right
	}
	return err
}

// guessTime reads a time without a zone, such as "15:00" or "tomorrow 9am", in the zone of now. A
// bare time of day means its next occurrence. It returns RFC 3339, or "" if it has no guess.
func guessTime(text string, now time.Time) string {
	for _, layout := range []string{time.DateOnly, time.DateTime, "2006-01-02 15:04", "2006-01-02T15:04", "2006-01-02T15:04:05"} {
		if t, err := time.ParseInLocation(layout, text, now.Location()); err == nil {
			return t.Format(time.RFC3339)
		}
	}
	text, tomorrow := strings.CutPrefix(strings.ToLower(text), "tomorrow ")
	for _, layout := range []string{"15:04", time.TimeOnly, "3pm", "3:04pm"} {
		clock, err := time.Parse(layout, text)
		if err != nil {
			continue
		}
		t := time.Date(now.Year(), now.Month(), now.Day(), clock.Hour(), clock.Minute(), clock.Second(), 0, now.Location())
		if tomorrow || t.Before(now) {
			t = t.AddDate(0, 0, 1)
		}
		return t.Format(time.RFC3339)
	}
	return ""
}
