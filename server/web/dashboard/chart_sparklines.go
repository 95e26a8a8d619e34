package dashboard

import (
	"fmt"
	"html/template"
	"sync"
	"time"

	"github.com/taskraft/taskraft/server/web/dashboard/chart"
	"github.com/taskraft/taskraft/server/web/timeseries"
)

const (
	sparklineStepSeconds = 30
	sparklinePoints      = 30
	// maxSparklines limits the sparklines of queues, and separately those of workers. An idle queue
	// or worker does not count, because it has no stored sparkline.
	maxSparklines = 10_000
)

// sparklineStore holds the last 15 minutes of activity of each queue and worker, for the sparklines
// in their lists. The time series store cannot supply that, because it has capacity for only the
// busiest queues.
type sparklineStore struct {
	mu      sync.Mutex
	queues  sparklineSet
	workers sparklineSet
}

// sparklineSet holds the sparklines of all queues, or of all workers.
type sparklineSet struct {
	// newest is the time of the newest point, as Unix seconds divided by sparklineStepSeconds.
	newest  int64
	sampled [sparklinePoints]bool // which points have a sample; indexed like a sparkline
	byName  map[string]*sparkline
}

// sparkline is a ring buffer of points, indexed by step number modulo sparklinePoints.
type sparkline [sparklinePoints]uint32

func newSparklineStore() *sparklineStore {
	return &sparklineStore{queues: sparklineSet{byName: make(map[string]*sparkline)}, workers: sparklineSet{byName: make(map[string]*sparkline)}}
}

// add adds a sample to the sparklines. Each point of a queue's sparkline is the number of tasks
// that finished in that interval. Each point of a worker's sparkline is the peak number of its
// running tasks. workers is nil if there is no data on workers.
func (t *sparklineStore) add(s *timeseries.Step, workers map[string]int) {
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

// load fills the queues' sparklines with stored data from before this process started.
func (t *sparklineStore) load(h *timeseries.Store, startTime int64) {
	const length = int64(timeseries.StepLength / time.Second)
	for _, s := range h.Read(startTime-sparklineStepSeconds*sparklinePoints, startTime/length*length, length) {
		t.add(&s, nil)
	}
}

// getOrCreate returns the sparkline of name, to which the caller wants to add the value n. A
// missing sparkline is created only if n is positive and the set is not full. Otherwise the result
// is nil.
func (l *sparklineSet) getOrCreate(name string, n uint64) *sparkline {
	x := l.byName[name]
	if x == nil && n > 0 && len(l.byName) < maxSparklines {
		x = new(sparkline)
		l.byName[name] = x
	}
	return x
}

// advanceTo makes room in all sparklines for the given point, whose number is its Unix time divided
// by sparklineStepSeconds, and marks the point as sampled. It returns false if the point is too old
// to store. It drops sparklines that have become empty.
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

// values returns the points of a sparkline, oldest first, with their sum and their maximum.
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

// QueueLine draws a sparkline of the tasks that a queue has finished in the last 15 minutes.
func (v *pageView) QueueLine(name string) template.HTML {
	values, sum, _ := v.sparklines.values(&v.sparklines.queues, name)
	return chart.Spark(values, chart.Color(name), fmt.Sprintf("%s finished in 15 minutes", formatNumber(sum)))
}

// WorkerLine draws a sparkline of the tasks that a worker has run in the last 15 minutes.
func (v *pageView) WorkerLine(name string) template.HTML {
	values, _, peak := v.sparklines.values(&v.sparklines.workers, name)
	return chart.Spark(values, "", fmt.Sprintf("at most %s at a time in 15 minutes", formatNumber(peak)))
}
