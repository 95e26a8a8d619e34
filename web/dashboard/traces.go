package dashboard

import (
	"fmt"
	"html/template"
	"sync"
	"time"

	"github.com/taskraft/taskraft/web/dashboard/chart"
	"github.com/taskraft/taskraft/web/history"
)

const (
	sparklineStepSeconds = 30 // seconds
	sparklinePoints      = 30
	maxSparklines        = 10_000 // queues, and as many workers; who does nothing needs none
)

// sparklineStore are the last quarter of an hour of each queue and worker, for the small lines in their
// lists. The history has room for the busiest queues alone.
type sparklineStore struct {
	mu      sync.Mutex
	queues  sparklineSet
	workers sparklineSet
}

// sparklineSet has the traces of one sort, by name.
type sparklineSet struct {
	newest  int64                 // the newest point, in steps since 1970
	sampled [sparklinePoints]bool // whether anybody watched then; the places are those of a trace
	byName  map[string]*sparkline
}

// sparkline has a point for each step, at its number modulo the number of points.
type sparkline [sparklinePoints]uint32

func newSparklineStore() *sparklineStore {
	return &sparklineStore{queues: sparklineSet{byName: make(map[string]*sparkline)}, workers: sparklineSet{byName: make(map[string]*sparkline)}}
}

// add takes in a step: the tasks that ended in a queue, the most that a worker ran at a time. With
// nil, nobody knows of the workers.
func (t *sparklineStore) add(s *history.Step, workers map[string]int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	at := s.At / sparklineStepSeconds
	if t.queues.advanceTo(at) {
		for i := range s.Queues {
			if x := t.queues.getOrCreate(s.Queues[i].Name, s.Queues[i].Ended); x != nil {
				x[at%sparklinePoints] += uint32(s.Queues[i].Ended)
			}
		}
	}
	if workers != nil && t.workers.advanceTo(at) {
		for name, held := range workers {
			if x := t.workers.getOrCreate(name, uint64(held)); x != nil {
				x[at%sparklinePoints] = max(x[at%sparklinePoints], uint32(held))
			}
		}
	}
}

// load takes in what the history has of the time before this process began.
func (t *sparklineStore) load(h *history.Store, startTime int64) {
	const length = int64(history.StepLength / time.Second)
	for _, s := range h.Read(startTime-sparklineStepSeconds*sparklinePoints, startTime/length*length, length) {
		t.add(&s, nil)
	}
}

// getOrCreate returns the trace that a number belongs to, nil if there is nothing to add.
func (l *sparklineSet) getOrCreate(name string, n uint64) *sparkline {
	x := l.byName[name]
	if x == nil && n > 0 && len(l.byName) < maxSparklines {
		x = new(sparkline)
		l.byName[name] = x
	}
	return x
}

// advanceTo makes room for a point and reports whether there is any: it may be too old. Who has no other
// point left is dropped.
func (l *sparklineSet) advanceTo(at int64) bool {
	if at > l.newest {
		first := max(l.newest+1, at-sparklinePoints+1)
		for i := first; i <= at; i++ {
			l.sampled[i%sparklinePoints] = false
		}
		for name, x := range l.byName {
			for i := first; i <= at; i++ {
				x[i%sparklinePoints] = 0
			}
			if *x == (sparkline{}) {
				delete(l.byName, name)
			}
		}
		l.newest = at
	}
	if at <= l.newest-sparklinePoints {
		return false
	}
	l.sampled[at%sparklinePoints] = true
	return true
}

// values returns the points of a name, the oldest first, their sum and the greatest.
func (t *sparklineStore) values(l *sparklineSet, name string) (out []float64, sum, peak uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	x := l.byName[name]
	if x == nil {
		x = new(sparkline)
	}
	out = make([]float64, sparklinePoints)
	for i := range out {
		at := (l.newest + 1 + int64(i)) % sparklinePoints
		if !l.sampled[at] {
			out[i] = chart.Missing
			continue
		}
		out[i] = float64(x[at])
		sum += uint64(x[at])
		peak = max(peak, uint64(x[at]))
	}
	return out, sum, peak
}

// QueueLine draws how many tasks of a queue ended in the last quarter of an hour.
func (v *pageView) QueueLine(name string) template.HTML {
	values, sum, _ := v.sparklines.values(&v.sparklines.queues, name)
	return chart.Spark(values, chart.Color(name), fmt.Sprintf("%s finished in 15 minutes", formatNumber(sum)))
}

// WorkerLine draws how many tasks a worker ran in the last quarter of an hour.
func (v *pageView) WorkerLine(name string) template.HTML {
	values, _, peak := v.sparklines.values(&v.sparklines.workers, name)
	return chart.Spark(values, "", fmt.Sprintf("at most %s at a time in 15 minutes", formatNumber(peak)))
}
