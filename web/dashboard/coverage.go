package dashboard

import (
	"time"

	"github.com/taskraft/taskraft/web/history"
)

// minReportedGap is more than a late sample can be off, and less than a restart loses.
const minReportedGap = 3 * time.Second

// sampleCoverage is how much of the last 15 minutes this master's history has.
type sampleCoverage struct {
	Young   bool          // the history began later
	Length  time.Duration // since it began, at most the 15 minutes
	Missing time.Duration // of Length; 0 if it is less than minReportedGap
}

// measureCoverage measures the finest steps between two times, in Unix seconds. oldest is Store.Oldest.
func measureCoverage(steps []history.Step, from, to, oldest int64) sampleCoverage {
	if oldest == 0 {
		return sampleCoverage{Young: true}
	}
	start := max(from, oldest)
	c := sampleCoverage{Young: oldest > from, Length: time.Duration(to-start) * time.Second}
	missing := c.Length
	for _, s := range steps {
		watched := time.Duration(s.Watched) * time.Millisecond
		if s.At == start { // its sample began at an unknown time
			watched = history.StepLength
		}
		missing -= watched
	}
	if missing >= minReportedGap {
		c.Missing = missing.Round(time.Second)
	}
	return c
}

// Gap is the missing time in words, or "".
func (c sampleCoverage) Gap() string {
	if c.Missing == 0 {
		return ""
	}
	return formatDuration(c.Missing)
}

// Covered is the length in words, or "" before the first sample.
func (c sampleCoverage) Covered() string {
	if c.Length <= 0 {
		return ""
	}
	return formatDuration(c.Length)
}

// trendCoverage returns that of the figures in queueTrends.
func (h *Handler) trendCoverage() sampleCoverage {
	h.queueTrends()
	h.trends.mu.Lock()
	defer h.trends.mu.Unlock()
	return h.trends.coverage
}

// Coverage returns how complete the rates and times of queues are.
func (v *pageView) Coverage() sampleCoverage { return v.coverage() }
