// Package retryafter reads the HTTP header Retry-After.
package retryafter

import (
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"
)

const (
	// OverdueDelay replaces a negative delay, so that a provider whose clock is behind is not
	// flooded with requests.
	OverdueDelay = time.Second
	// DefaultSnooze is how long a task snoozes if the header is missing or unreadable.
	DefaultSnooze = 10 * time.Second
	// MaxDelay is the longest delay that a task can have between two attempts.
	MaxDelay = 364 * 24 * time.Hour
)

// Parse returns the delay of a header's value, which is a number of seconds or a date. Some providers send a Unix time,
// which is recognized if it is within a year of now. ok is false if the value is missing or unreadable.
func Parse(value string, now time.Time) (delay time.Duration, ok bool) {
	value = strings.TrimSpace(value)
	if seconds, err := strconv.ParseFloat(value, 64); err == nil && !math.IsNaN(seconds) && !math.IsInf(seconds, 0) {
		if untilUnixTime := seconds - float64(now.UnixMilli())/1000; math.Abs(untilUnixTime) < MaxDelay.Seconds() {
			seconds = untilUnixTime
		}
		seconds = min(max(seconds, -1), MaxDelay.Seconds())
		return Clamp(time.Duration(seconds * float64(time.Second))), true
	}
	if at, err := http.ParseTime(value); err == nil {
		return Clamp(at.Sub(now)), true
	}
	return 0, false
}

// Clamp returns the delay that a task gets if its handler requests d.
func Clamp(d time.Duration) time.Duration {
	if d < 0 {
		return OverdueDelay
	}
	return min(d, MaxDelay)
}
