package dashboard

import (
	"net/url"
	"slices"
	"time"

	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/server/web/dashboard/chart"
	"github.com/taskraft/taskraft/server/web/timeseries"
)

// drawQueue draws the charts of one queue.
func (h *Handler) drawQueue(scope stateview.Scope, span *timeSpan, queue string, to int64) *chartPanel {
	t := h.readSeries(scope, span, to)
	throughput := t.newChart("throughput", "Throughput, per second",
		chart.Line{Name: "tasks finished", Class: "succeeded", Values: t.values(func(s *timeseries.Step) float64 { return perSecond(s.Queue(queue).Ended, s) })},
		chart.Line{Name: "failures", Class: "died", Values: t.values(func(s *timeseries.Step) float64 { return perSecond(queueAttempts(s, queue).Failed, s) })},
	)
	failures := t.newChart("failures", "Failure rate, in % of attempts", chart.Line{Name: "failed", Class: "died", Values: t.values(func(s *timeseries.Step) float64 {
		if a := queueAttempts(s, queue); a.Count() > 0 {
			return roundToThousandths(100 * float64(a.Failed) / float64(a.Count()))
		}
		return chart.Missing
	})})
	failures.Unit = "%"
	failures.Least = 4
	failures.Sparse = true
	waits := t.percentileChart("waits", "Wait time", func(s *timeseries.Step) *timeseries.Histogram { return &queueAttempts(s, queue).Waits })
	runs := t.percentileChart("runtimes", "Run time", func(s *timeseries.Step) *timeseries.Histogram { return &queueAttempts(s, queue).Runs })
	trend := h.scopedTrend(scope, queue)
	for c, r := range map[*chart.Lines]*meanRise{failures: trend.Failing, waits: trend.Waiting, runs: trend.Running} {
		if r != nil && r.Since.Unix() >= t.from {
			c.Marks = append([]chart.Mark{{At: r.Since.Unix(), Text: "rise"}}, c.Marks...)
		}
	}
	lines := []*chart.Lines{throughput, failures, waits, runs}
	c := &chartPanel{valuesJSON: encodeChartValues(lines, nil)}
	for _, l := range lines {
		c.Lines = append(c.Lines, l.Draw())
	}
	for _, s := range timeSpans {
		c.Spans = append(c.Spans, menuItem{"ui/queues/" + url.PathEscape(queue) + "?span=" + s.Name, s.Text, s.Name == span.Name})
	}
	return c
}

var noAttempts timeseries.Attempts

// queueAttempts returns the statistics of a queue's attempts in a time step. The result is never
// nil, and the caller must not modify it.
func queueAttempts(s *timeseries.Step, queue string) *timeseries.Attempts {
	if a := s.Queue(queue).Attempts; a != nil {
		return a
	}
	return &noAttempts
}

// percentileChart charts the median, p95 and p99 of durations, in milliseconds or seconds.
func (t *stepSeries) percentileChart(id, title string, histogram func(*timeseries.Step) *timeseries.Histogram) *chart.Lines {
	quantile := func(q float64, unit time.Duration) []float64 {
		return t.values(func(s *timeseries.Step) float64 {
			if h := histogram(s); h.Count() > 0 {
				return roundToThousandths(float64(h.Quantile(q)) / float64(unit))
			}
			return chart.Missing
		})
	}
	unit, name := time.Millisecond, "ms"
	if slices.Max(quantile(0.99, time.Second)) >= 2 {
		unit, name = time.Second, "s"
	}
	c := t.newChart(id, title+", in "+name,
		chart.Line{Name: "median", Class: "q4", Values: quantile(0.5, unit)},
		chart.Line{Name: "p95", Class: "q1", Values: quantile(0.95, unit)},
		chart.Line{Name: "p99", Class: "q0 dash2", Values: quantile(0.99, unit)},
	)
	c.Unit = name
	c.Least = 1
	c.Sparse = true
	return c
}
