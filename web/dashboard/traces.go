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
	traceStep   = 30 // seconds
	tracePoints = 30
	tracesKept  = 10_000 // queues, and as many workers; who does nothing needs none
)

// traces are the last quarter of an hour of each queue and worker, for the small lines in their
// lists. The history has room for the busiest queues alone.
type traces struct {
	mu      sync.Mutex
	queues  traceList
	workers traceList
}

// traceList has the traces of one sort, by name.
type traceList struct {
	at    int64             // the newest point, in steps since 1970
	seen  [tracePoints]bool // whether anybody watched then; the places are those of a trace
	names map[string]*trace
}

// trace has a point for each step, at its number modulo the number of points.
type trace [tracePoints]uint32

func newTraces() *traces {
	return &traces{queues: traceList{names: make(map[string]*trace)}, workers: traceList{names: make(map[string]*trace)}}
}

// add takes in a step: the tasks that ended in a queue, the most that a worker ran at a time. With
// nil, nobody knows of the workers.
func (t *traces) add(s *history.Step, workers map[string]int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	at := s.At / traceStep
	if t.queues.watch(at) {
		for i := range s.Queues {
			if x := t.queues.of(s.Queues[i].Name, s.Queues[i].Ended); x != nil {
				x[at%tracePoints] += uint32(s.Queues[i].Ended)
			}
		}
	}
	if workers != nil && t.workers.watch(at) {
		for name, held := range workers {
			if x := t.workers.of(name, uint64(held)); x != nil {
				x[at%tracePoints] = max(x[at%tracePoints], uint32(held))
			}
		}
	}
}

// load takes in what the history has of the time before this process began.
func (t *traces) load(h *history.Store, began int64) {
	const length = int64(history.StepLength / time.Second)
	for _, s := range h.Read(began-traceStep*tracePoints, began/length*length, length) {
		t.add(&s, nil)
	}
}

// of returns the trace that a number belongs to, nil if there is nothing to add.
func (l *traceList) of(name string, n uint64) *trace {
	x := l.names[name]
	if x == nil && n > 0 && len(l.names) < tracesKept {
		x = new(trace)
		l.names[name] = x
	}
	return x
}

// watch makes room for a point and reports whether there is any: it may be too old. Who has no other
// point left is dropped.
func (l *traceList) watch(at int64) bool {
	if at > l.at {
		first := max(l.at+1, at-tracePoints+1)
		for i := first; i <= at; i++ {
			l.seen[i%tracePoints] = false
		}
		for name, x := range l.names {
			for i := first; i <= at; i++ {
				x[i%tracePoints] = 0
			}
			if *x == (trace{}) {
				delete(l.names, name)
			}
		}
		l.at = at
	}
	if at <= l.at-tracePoints {
		return false
	}
	l.seen[at%tracePoints] = true
	return true
}

// values returns the points of a name, the oldest first, their sum and the greatest.
func (t *traces) values(l *traceList, name string) (out []float64, sum, most uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	x := l.names[name]
	if x == nil {
		x = new(trace)
	}
	out = make([]float64, tracePoints)
	for i := range out {
		at := (l.at + 1 + int64(i)) % tracePoints
		if !l.seen[at] {
			out[i] = chart.Missing
			continue
		}
		out[i] = float64(x[at])
		sum += uint64(x[at])
		most = max(most, uint64(x[at]))
	}
	return out, sum, most
}

// QueueLine draws how many tasks of a queue ended in the last quarter of an hour.
func (v *view) QueueLine(name string) template.HTML {
	values, sum, _ := v.traces.values(&v.traces.queues, name)
	return chart.Spark(values, chart.Color(name), fmt.Sprintf("%s finished in 15 minutes", number(sum)))
}

// WorkerLine draws how many tasks a worker ran in the last quarter of an hour.
func (v *view) WorkerLine(name string) template.HTML {
	values, _, most := v.traces.values(&v.traces.workers, name)
	return chart.Spark(values, "", fmt.Sprintf("at most %s at a time in 15 minutes", number(most)))
}
