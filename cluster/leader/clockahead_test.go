package leader

import (
	"testing"
	"time"
)

func TestRemainingLeadPredictsClock(t *testing.T) {
	for _, lead := range []time.Duration{time.Minute, 20 * time.Minute, 9 * time.Hour} {
		var elapsed time.Duration
		c := newClusterClock(timeSource{func() int64 { return int64(elapsed) }, func() time.Duration { return elapsed }, func() time.Duration { return 0 }})
		clocks := Clocks{Voters: 1}
		c.beginTerm(int64(lead), clocks)
		for ; elapsed < 3*time.Hour; elapsed += clockAdjustInterval {
			if got, want := predictClockLead(lead, elapsed), c.offset(clocks); (got - want).Abs() > clockTolerance {
				t.Fatalf("of %v, %v is left after %v, but %v was predicted", lead, want, elapsed, got)
			}
			c.adjust(clocks)
		}
	}
}
