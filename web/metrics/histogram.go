package metrics

import (
	"math"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/taskraft/taskraft/cluster/leader"
)

// classic are the bounds that a scraper without native histograms gets: powers of
// four from a quarter of a millisecond to a bit over an hour, as exponents of two.
const (
	classicMinExp, classicMaxExp, classicExpStep = -12, 12, 2
	// nativeSchema is the native one whose buckets the node's are.
	nativeSchema = 2
)

// dualHistogram has classic and native buckets at once.
type dualHistogram struct {
	prometheus.Metric // with the native ones
	data              leader.Histogram
}

func (s metricSink) histogram(name, help string, h leader.Histogram, labels ...string) {
	names, values := splitLabels(labels)
	positive := make(map[int]int64)
	for i, n := range h.Buckets {
		if n > 0 {
			positive[i+leader.FirstBucketExponent] = int64(n)
		}
	}
	native := prometheus.MustNewConstNativeHistogram(newDesc(name, help, names), h.Count, h.Sum, positive, nil, 0, nativeSchema, 1e-9, time.Time{}, values...)
	s.out <- dualHistogram{native, h}
}

// Write implements prometheus.Metric.
func (h dualHistogram) Write(m *dto.Metric) error {
	if err := h.Metric.Write(m); err != nil {
		return err
	}
	next, cumulative := 0, uint64(0)
	for exp := classicMinExp; exp <= classicMaxExp; exp += classicExpStep {
		for ; next <= exp*4-leader.FirstBucketExponent; next++ {
			cumulative += h.data.Buckets[next]
		}
		m.Histogram.Bucket = append(m.Histogram.Bucket, &dto.Bucket{
			CumulativeCount: new(cumulative), UpperBound: new(math.Ldexp(1, exp)),
		})
	}
	return nil
}
