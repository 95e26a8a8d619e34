package dashboard

import (
	"time"

	"github.com/taskraft/taskraft/web/history"
)

// leastGap is more than a late sample can be off, and less than a restart loses.
const leastGap = 3 * time.Second

// coverage is how much of the last 15 minutes this master's history has.
type coverage struct {
	Young   bool          // the history began later
	Length  time.Duration // since it began, at most the 15 minutes
	Missing time.Duration // of Length; 0 if it is less than leastGap
}

// coverageOf measures the finest steps between two times, in Unix seconds. oldest is Store.Oldest.
func coverageOf(steps []history.Step, from, to, oldest int64) coverage {
	if oldest == 0 {
		return coverage{Young: true}
	}
	start := max(from, oldest)
	c := coverage{Young: oldest > from, Length: time.Duration(to-start) * time.Second}
	missing := c.Length
	for _, s := range steps {
		watched := time.Duration(s.Watched) * time.Millisecond
		if s.At == start { // its sample began at an unknown time
			watched = history.StepLength
		}
		missing -= watched
	}
	if missing >= leastGap {
		c.Missing = missing.Round(time.Second)
	}
	return c
}

// Gap is the missing time in words, or "".
func (c coverage) Gap() string {
	if c.Missing == 0 {
		return ""
	}
	return span(c.Missing)
}

// Covered is the length in words, or "" before the first sample.
func (c coverage) Covered() string {
	if c.Length <= 0 {
		return ""
	}
	return span(c.Length)
}

// coverage returns that of the figures in queueTrends.
func (h *Handler) coverage() coverage {
	h.queueTrends()
	h.trends.mu.Lock()
	defer h.trends.mu.Unlock()
	return h.trends.coverage
}

// Coverage returns how complete the rates and times of queues are.
func (v *view) Coverage() coverage { return v.coverage() }
