package dashboard

import (
	"time"

	"github.com/taskraft/taskraft/server/web/timeseries"
)

// minReportedGap is the shortest gap in the samples that a page reports. It is longer than the
// error of a late sample, and shorter than the gap of a restart.
const minReportedGap = 3 * time.Second

// sampleCoverage tells how much of the last 15 minutes this master has samples for.
type sampleCoverage struct {
	Young   bool          // sampling started less than 15 minutes ago
	Length  time.Duration // since sampling started, at most 15 minutes
	Missing time.Duration // the part of Length without samples; 0 below minReportedGap
}

// measureCoverage computes the coverage of the finest time steps between from and to, in Unix
// seconds. oldest is the result of Store.Oldest.
func measureCoverage(steps []timeseries.Step, from, to, oldest int64) sampleCoverage {
	if oldest == 0 {
		return sampleCoverage{Young: true}
	}
	start := max(from, oldest)
	c := sampleCoverage{Young: oldest > from, Length: time.Duration(to-start) * time.Second}
	missing := c.Length
	for _, s := range steps {
		watched := time.Duration(s.Watched) * time.Millisecond
		if s.At == start { // the first sample started at an unknown time, so count it in full
			watched = timeseries.StepLength
		}
		missing -= watched
	}
	if missing >= minReportedGap {
		c.Missing = missing.Round(time.Second)
	}
	return c
}

// Gap returns the missing time as text, or "" if there is no gap.
func (c sampleCoverage) Gap() string {
	if c.Missing == 0 {
		return ""
	}
	return formatDuration(c.Missing)
}

// Covered returns Length as text, or "" before the first sample.
func (c sampleCoverage) Covered() string {
	if c.Length <= 0 {
		return ""
	}
	return formatDuration(c.Length)
}

// trendCoverage returns the coverage of the samples behind queueTrends.
func (h *Handler) trendCoverage() sampleCoverage {
	h.queueTrends()
	h.trends.mu.Lock()
	defer h.trends.mu.Unlock()
	return h.trends.coverage
}

// Coverage returns how complete the samples behind the rates and times of queues are.
func (v *pageView) Coverage() sampleCoverage { return v.coverage() }
