package dashboard

import (
	"cmp"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/web/history"
)

// trendWindows are searched for rises, the finest first. Both numbers are seconds.
var trendWindows = [...]struct{ length, step int64 }{{900, 5}, {3 * 3600, 60}, {48 * 3600, 600}}

// queueTrend is how a queue is doing.
type queueTrend struct {
	history.Attempts // of the last 15 minutes

	// Rises of the failure rate, and of the mean histogram bucket of wait times and run times; nil: none.
	Failing, Waiting, Running *meanRise
}

// trendCache keeps the trends of each window until the window has a new step.
type trendCache struct {
	mu       sync.Mutex
	endSteps [len(trendWindows)]int64
	windows  [len(trendWindows)]map[string]queueTrend
	merged   map[string]queueTrend

	coverage sampleCoverage // of the first window
}

// queueTrends returns the trends by queue. The caller must not change them.
func (h *Handler) queueTrends() map[string]queueTrend {
	c, to := &h.trends, h.chartEndTime(time.Now().Unix())
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.endSteps[0] == to/trendWindows[0].step {
		return c.merged
	}
	c.merged = make(map[string]queueTrend)
	for i, w := range trendWindows {
		if end := to / w.step; c.endSteps[i] != end {
			from := end*w.step - w.length
			steps := h.seriesStore.Read(from, to, w.step)
			c.endSteps[i], c.windows[i] = end, computeTrends(steps)
			if i == 0 {
				c.coverage = measureCoverage(steps, from, to, h.seriesStore.Oldest())
			}
		}
		for name, found := range c.windows[i] {
			t := c.merged[name]
			if i == 0 {
				t.Attempts = found.Attempts
			}
			t.Failing, t.Waiting, t.Running = cmp.Or(t.Failing, found.Failing), cmp.Or(t.Waiting, found.Waiting), cmp.Or(t.Running, found.Running)
			c.merged[name] = t
		}
	}
	return c.merged
}

// computeTrends finds the queues whose failure rate has tripled to at least 10 % or risen by 30 points, or whose
// times have quadrupled to at least a second of waiting or a quarter of a second of running.
func computeTrends(steps []history.Step) map[string]queueTrend {
	type queueSeries struct {
		sum                   history.Attempts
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
				x.waits, x.runs = append(x.waits, bucketSamples(s.At, &a.Waits)), append(x.runs, bucketSamples(s.At, &a.Runs))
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

// bucketSamples measures durations by their bucket, which is their logarithm, so that outliers weigh little.
func bucketSamples(at int64, h *history.Histogram) stepSamples {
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

// bucketMidpoint is the duration in the middle of a bucket.
func bucketMidpoint(bucket float64) time.Duration {
	return time.Duration(math.Exp2(bucket-0.5) * float64(time.Millisecond))
}

// trendChange is a rise in words.
type trendChange struct {
	Word, Text string
	Since      time.Time
}

// Changes describes the queue's rises.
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

// WaitTime is the 95th percentile of the wait times.
func (t queueTrend) WaitTime() string { return formatP95(&t.Waits) }

// RunTime is the 95th percentile of the run times.
func (t queueTrend) RunTime() string { return formatP95(&t.Runs) }

func formatP95(h *history.Histogram) string {
	if h.Count() == 0 {
		return "–"
	}
	return formatDuration(max(h.Quantile(0.95), time.Millisecond))
}

// FailureRate is the share of the attempts that failed.
func (t queueTrend) FailureRate() string {
	if t.Count() == 0 {
		return "–"
	}
	return fmt.Sprintf("%.0f %%", math.Ceil(100*float64(t.Failed)/float64(t.Count())))
}

// Trend returns how a queue is doing.
func (v *pageView) Trend(queue string) queueTrend {
	return v.trend(stateview.For(v.caller, rights.Watch), queue)
}
