package timeseries

import (
	"math"
	"time"

	"github.com/taskraft/taskraft/cluster"
)

// Histogram counts durations in the buckets of cluster.AttemptStats, each twice as wide as the one before.
type Histogram [cluster.RunBuckets]uint64

// Count returns the number of durations.
func (h *Histogram) Count() (n uint64) {
	for _, count := range h {
		n += count
	}
	return n
}

// Quantile estimates the q-quantile of the durations. It returns 0 for an empty histogram.
func (h *Histogram) Quantile(q float64) time.Duration {
	rank := q * float64(h.Count())
	for i, count := range h {
		if n := float64(count); n > 0 && rank <= n {
			return time.Duration(math.Exp2(float64(i-1)+rank/n) * float64(time.Millisecond))
		}
		rank -= float64(count)
	}
	return 0
}
