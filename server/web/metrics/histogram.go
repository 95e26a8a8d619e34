package metrics

import (
	"math"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/taskraft/taskraft/cluster/leader"
)

// The classic bucket bounds, for scrapers without native histograms, as exponents of two. They are
// the powers of four from a quarter of a millisecond to just over an hour.
const (
	classicMinExp, classicMaxExp, classicExpStep = -12, 12, 2
	// nativeSchema is the native histogram schema whose buckets match those of leader.Histogram.
	nativeSchema = 2
)

// classicAndNativeHistogram is a histogram with both classic and native buckets.
type classicAndNativeHistogram struct {
	prometheus.Metric // the native histogram, to which Write adds classic buckets
	source            leader.Histogram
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
	s.out <- classicAndNativeHistogram{native, h}
}

// Write implements prometheus.Metric.
func (h classicAndNativeHistogram) Write(m *dto.Metric) error {
	if err := h.Metric.Write(m); err != nil {
		return err
	}
	next, cumulative := 0, uint64(0)
	for exp := classicMinExp; exp <= classicMaxExp; exp += classicExpStep {
		for ; next <= exp*4-leader.FirstBucketExponent; next++ {
			cumulative += h.source.Buckets[next]
		}
		m.Histogram.Bucket = append(m.Histogram.Bucket, &dto.Bucket{
			CumulativeCount: new(cumulative), UpperBound: new(math.Ldexp(1, exp)),
		})
	}
	return nil
}
