package dashboard

import (
	"cmp"
	"net/url"
	"slices"

	"github.com/taskraft/taskraft/server/web/dashboard/chart"
	"github.com/taskraft/taskraft/server/web/timeseries"
)

// stepSeries arranges the stored time steps of a span on the regular grid of a chart.
type stepSeries struct {
	from, step int64
	steps      []timeseries.Step
	slots      []*timeseries.Step // one per point of the chart; nil if there is no sample
}

func newSeries(span *timeSpan, from int64, steps []timeseries.Step) *stepSeries {
	t := &stepSeries{from: from, step: span.Step, steps: steps, slots: make([]*timeseries.Step, span.Length/span.Step)}
	for i := range steps {
		s := &steps[i]
		at := int((s.At - t.from) / t.step)
		if s.At < t.from || at >= len(t.slots) || s.Watched == 0 {
			continue
		}
		t.slots[at] = s
		// A sample that was taken late covers more than one time step. Use it also for the
		// preceding points that have no sample.
		for late := s.Watched + uint64(t.step)*500; late >= uint64(t.step)*2000 && at > 0 && t.slots[at-1] == nil; late -= uint64(t.step) * 1000 {
			at--
			t.slots[at] = s
		}
	}
	return t
}

// values returns f's result for each slot, and chart.Missing for an empty slot.
func (t *stepSeries) values(f func(*timeseries.Step) float64) []float64 {
	out := make([]float64, len(t.slots))
	for i, s := range t.slots {
		out[i] = chart.Missing
		if s != nil {
			out[i] = f(s)
		}
	}
	return out
}

// perSecond converts a count in a time step to a rate per second.
func perSecond(n uint64, s *timeseries.Step) float64 {
	return roundToThousandths(1000 * float64(n) / float64(s.Watched))
}

// roundToThousandths rounds to three decimal places, which shortens the encoded values.
func roundToThousandths(v float64) float64 {
	return float64(int64(v*1000+0.5)) / 1000
}

func (t *stepSeries) newChart(id, title string, lines ...chart.Line) *chart.Lines {
	return &chart.Lines{ID: id, Title: title, From: t.from, Step: t.step, Lines: lines, Marks: t.leaderMarks()}
}

func (t *stepSeries) rateChart() *chart.Lines {
	return t.newChart(
		"rates", "Tasks per second",
		chart.Line{Name: "submitted", Class: "submitted", Values: t.values(func(s *timeseries.Step) float64 { return perSecond(s.Submitted, s) })},
		chart.Line{Name: "succeeded", Class: "succeeded", Values: t.values(func(s *timeseries.Step) float64 { return perSecond(s.Succeeded, s) })},
		chart.Line{Name: "died", Class: "died", Values: t.values(func(s *timeseries.Step) float64 { return perSecond(s.Dead, s) })},
	)
}

func (t *stepSeries) oldestReadyChart() *chart.Lines {
	c := t.newChart("oldest", "Age of the oldest ready task, in seconds", chart.Line{Name: "waited", Class: "waited", Values: t.values(func(s *timeseries.Step) float64 { return float64(s.Oldest) / 1000 })})
	c.Unit, c.Least = "s", 1
	return c
}

// leaderMarks returns a mark for each change of the Raft term.
func (t *stepSeries) leaderMarks() []chart.Mark {
	out := []chart.Mark{}
	var previous *timeseries.Step
	for _, s := range t.slots {
		if s == nil || s.Leader == "" {
			continue
		}
		if previous != nil && previous.Term != s.Term {
			out = append(out, chart.Mark{At: s.At, Text: s.Leader + " leads"})
		}
		previous = s
	}
	return out
}

// byQueueChart returns a chart with a line for each of the busiest queues, and one line for all
// others. It shows the mean number of running tasks if running is set, and otherwise the rate of
// finished tasks.
func (t *stepSeries) byQueueChart(id, title string, running bool) *chart.Lines {
	value := func(q *timeseries.Queue, s *timeseries.Step) float64 {
		if running {
			return roundToThousandths(float64(q.Busy) / float64(s.Watched))
		}
		return perSecond(q.Ended, s)
	}
	sums := make(map[string]float64)
	for _, s := range t.slots {
		for i := 0; s != nil && i < len(s.Queues); i++ {
			sums[s.Queues[i].Name] += value(&s.Queues[i], s)
		}
	}
	var names []string
	for name, sum := range sums {
		if sum > 0 {
			names = append(names, name)
		}
	}
	slices.SortFunc(names, func(a, b string) int { return cmp.Or(cmp.Compare(sums[b], sums[a]), cmp.Compare(a, b)) })
	names = names[:min(len(names), maxChartedQueues)]
	c := t.newChart(id, title)
	lineIndex := make(map[string]int)
	for i, name := range names {
		lineIndex[name] = i
		c.Lines = append(c.Lines, chart.Line{Name: name, Link: "ui/queues/" + url.PathEscape(name), Values: t.values(func(*timeseries.Step) float64 { return 0 })})
	}
	hasOthers := false
	others := t.values(func(s *timeseries.Step) float64 {
		rest := perSecond(s.Ended(), s)
		if running {
			rest = float64(s.Busy) / float64(s.Watched)
		}
		for i := range s.Queues {
			if _, ok := lineIndex[s.Queues[i].Name]; ok {
				rest -= value(&s.Queues[i], s)
			}
		}
		rest = max(roundToThousandths(rest), 0)
		hasOthers = hasOthers || rest > 0.01
		return rest
	})
	for at, s := range t.slots {
		for i := 0; s != nil && i < len(s.Queues); i++ {
			if line, ok := lineIndex[s.Queues[i].Name]; ok {
				c.Lines[line].Values[at] = value(&s.Queues[i], s)
			}
		}
	}
	switch {
	case len(names) == 0:
		c.Lines = []chart.Line{{Name: "all queues", Class: "others", Values: others}}
	case hasOthers:
		c.Lines = append(c.Lines, chart.Line{Name: "others", Class: "others", Values: others})
	}
	return c
}
