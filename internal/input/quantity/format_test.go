package quantity

import (
	"testing"
	"time"
)

func TestFormatApproxDurationRoundsIntoTheNextUnit(t *testing.T) {
	for d, want := range map[time.Duration]string{
		999_400 * time.Nanosecond:  "999µs",
		999_600 * time.Nanosecond:  "1ms",
		999_400 * time.Microsecond: "999ms",
		999_600 * time.Microsecond: "1s",
	} {
		if got := FormatApproxDuration(d); got != want {
			t.Errorf("%s: got %q, want %q", d, got, want)
		}
	}
}
