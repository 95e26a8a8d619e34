package dashboard

import (
	"testing"
	"time"
)

func TestFormatNumber(t *testing.T) {
	for n, want := range map[int]string{0: "0", 999: "999", 1000: "1\u202f000", -100: "-100", -100_000: "-100\u202f000"} {
		if got := formatNumber(n); got != want {
			t.Errorf("%d: got %q, want %q", n, got, want)
		}
	}
}

func TestDaysAreRoundedToTheNearest(t *testing.T) {
	const day = 24 * time.Hour
	for d, want := range map[time.Duration]string{7*day - time.Second: "7 days", 6*day + 11*time.Hour: "6 days", 2 * day: "2 days"} {
		if got := formatDuration(d); got != want {
			t.Errorf("%v: got %q, want %q", d, got, want)
		}
	}
}
