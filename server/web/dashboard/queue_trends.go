package dashboard

import (
	"cmp"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/server/web/timeseries"
)

// trendWindows are the time windows that are searched for increases of a queue's failure rate, wait
// time or run time, the finest first. length and step are in seconds.
var trendWindows = [...]struct{ length, step int64 }{{900, 5}, {3 * 3600, 60}, {48 * 3600, 600}}

// queueTrend has a queue's recent statistics, and any lasting increases of its failure rate, wait
// time and run time.
type queueTrend struct {
	timeseries.Attempts // the statistics of the last 15 minutes

	// Failing, Waiting and Running describe an increase of the failure rate, the wait time and the
	// run time, and are nil if there is none. The times are on a logarithmic scale, which
	// bucketMidpoint converts to durations.
	Failing, Waiting, Running *meanRise
}

// trendCache caches the trends of each window until the window gains a time step.
type trendCache struct {
	mu         sync.Mutex
	windowEnds [len(trendWindows)]int64
	windows    [len(trendWindows)]map[string]queueTrend
	merged     map[string]queueTrend

	coverage sampleCoverage // how much of the last 15 minutes has samples
}

// queueTrends returns the trends of all queues by name, regardless of the viewer. The caller must
// not modify the result.
func (h *Handler) queueTrends() map[string]queueTrend {
	c, to := &h.trends, h.chartEndTime(time.Now().Unix())
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.windowEnds[0] == to/trendWindows[0].step {
		return c.merged
	}
	c.merged = make(map[string]queueTrend)
	for i, w := range trendWindows {
		if end := to / w.step; c.windowEnds[i] != end {
			from := end*w.step - w.length
			steps := h.seriesStore.Read(from, to, w.step)
			c.windowEnds[i], c.windows[i] = end, computeTrends(steps)
			if i == 0 {
				c.coverage = measureCoverage(steps, from, to, h.seriesStore.Oldest())
			}
		}
		for name, found := range c.windows[i] {
			t := c.merged[name]
			if i == 0 {
				t.Attempts = found.Attempts
			}
			t.Failing = cmp.Or(t.Failing, found.Failing)
			t.Waiting = cmp.Or(t.Waiting, found.Waiting)
			t.Running = cmp.Or(t.Running, found.Running)
			c.merged[name] = t
		}
	}
	return c.merged
}

// computeTrends returns the trend of each queue over the given time steps. It reports these
// increases:
//   - The failure rate has reached at least 10 %, and has tripled or grown by 30 percentage points.
//   - The typical wait time has quadrupled, to at least a second.
//   - The typical run time has quadrupled, to at least a quarter of a second.
func computeTrends(steps []timeseries.Step) map[string]queueTrend {
	type queueSeries struct {
		sum                   timeseries.Attempts
		failures, waits, runs []stepSamples
	}
	queues := make(map[string]*queueSeries)
	for _, s := range steps {
		for _, q := range s.Queues {
			if a := q.Attempts; a != nil {
				if queues[q.Name] == nil {
					queues[q.Name] = new(queueSeries)
				}
				x := queues[q.Name]
				x.sum.Add(a)
				x.failures = append(x.failures, stepSamples{s.At, float64(a.Count()), float64(a.Failed)})
				x.waits, x.runs = append(x.waits, logScaleSamples(s.At, &a.Waits)), append(x.runs, logScaleSamples(s.At, &a.Runs))
			}
		}
	}
	out := make(map[string]queueTrend, len(queues))
	for name, x := range queues {
		t := queueTrend{Attempts: x.sum, Waiting: findSlowdown(x.waits, time.Second), Running: findSlowdown(x.runs, time.Second/4)}
		if r := findRise(x.failures); r != nil && r.After >= max(0.1, min(3*r.Before, r.Before+0.3)) && r.After*r.sampleCount >= minRiseSamples {
			t.Failing = r
		}
		out[name] = t
	}
	return out
}

// logScaleSamples returns the number of durations in a histogram, and the sum of their bucket
// numbers. A bucket number is the logarithm of a duration, so outliers have little effect on the
// mean.
func logScaleSamples(at int64, h *timeseries.Histogram) stepSamples {
	s := stepSamples{at: at}
	for bucket, n := range h {
		s.n, s.sum = s.n+float64(n), s.sum+float64(n)*float64(bucket)
	}
	return s
}

func findSlowdown(series []stepSamples, minDuration time.Duration) *meanRise {
	if r := findRise(series); r != nil && r.After >= r.Before+2 && bucketMidpoint(r.After) >= minDuration {
		return r
	}
	return nil
}

// bucketMidpoint returns the duration in the middle of a histogram bucket.
func bucketMidpoint(bucket float64) time.Duration {
	return time.Duration(math.Exp2(bucket-0.5) * float64(time.Millisecond))
}

// trendChange describes an increase of a queue's failure rate, wait time or run time, for display.
type trendChange struct {
	Word, Text string
	Since      time.Time
}

// Changes describes the increases of the queue's failure rate, run time and wait time.
func (t queueTrend) Changes() (out []trendChange) {
	if r := t.Failing; r != nil {
		out = append(out, trendChange{"failing", fmt.Sprintf("The failure rate rose from %.0f %% to %.0f %%", 100*r.Before, 100*r.After), r.Since})
	}
	if r := t.Running; r != nil {
		out = append(out, trendChange{"slow", "The typical run time rose from " + formatDuration(bucketMidpoint(r.Before)) + " to " + formatDuration(bucketMidpoint(r.After)), r.Since})
	}
	if r := t.Waiting; r != nil {
		out = append(out, trendChange{"backlog", "The typical wait time rose from " + formatDuration(bucketMidpoint(r.Before)) + " to " + formatDuration(bucketMidpoint(r.After)), r.Since})
	}
	return out
}

// WaitTime returns the 95th percentile of the wait times.
func (t queueTrend) WaitTime() string { return formatP95(&t.Waits) }

// RunTime returns the 95th percentile of the run times.
func (t queueTrend) RunTime() string { return formatP95(&t.Runs) }

func formatP95(h *timeseries.Histogram) string {
	if h.Count() == 0 {
		return "–"
	}
	return formatDuration(max(h.Quantile(0.95), time.Millisecond))
}

// FailureRate returns the percentage of attempts that failed.
func (t queueTrend) FailureRate() string {
	if t.Count() == 0 {
		return "–"
	}
	return fmt.Sprintf("%.0f %%", math.Ceil(100*float64(t.Failed)/float64(t.Count())))
}

// Trend returns a queue's trend, if the viewer may watch the queue.
func (v *pageView) Trend(queue string) queueTrend {
	return v.trend(stateview.For(v.caller, rights.Watch), queue)
}
