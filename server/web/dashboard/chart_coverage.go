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
	// Young is set if this master began to record chart data less than 15 minutes ago.
	Young bool
	// Length is the time since this master began to record chart data, up to 15 minutes.
	Length time.Duration
	// Missing is the total duration of the gaps in the data. It is 0 if that is less than
	// minReportedGap.
	Missing time.Duration
}

// measureCoverage computes how much of the time between from and to has samples. steps are the
// samples of that time, at the finest resolution. oldest is the start of the store's oldest sample,
// or 0. All times are in Unix seconds.
func measureCoverage(steps []timeseries.Step, from, to, oldest int64) sampleCoverage {
	if oldest == 0 {
		return sampleCoverage{Young: true}
	}
	start := max(from, oldest)
	c := sampleCoverage{Young: oldest > from, Length: time.Duration(to-start) * time.Second}
	missing := c.Length
	for _, s := range steps {
		watched := time.Duration(s.Watched) * time.Millisecond
		// Count the first time step as complete, because it is unknown when within that step
		// sampling began.
		if s.At == start {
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

// Covered returns the duration for which chart data was recorded as text, or "" before the first
// sample.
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
