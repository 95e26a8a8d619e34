package history

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/taskraft/taskraft/cluster"
)

const (
	errorsKept  = 500
	workersKept = 20 // of one error
	stepsKept   = 5  // the same
	errorLife   = 7 * 24 * time.Hour
)

// ErrorKey identifies an error.
type ErrorKey struct{ Queue, Kind, Title string }

// Error counts the failed attempts and tries of one queue and kind whose errors have the same title.
type Error struct {
	ErrorKey
	Count       uint64
	First, Last time.Time
	Example     uint64   // the task that failed last
	Workers     []string // the first that reported it
	Steps       []string `json:",omitempty"` // the first workflow steps that failed with it
	Minutes     []Point  // of the hour before Last
	Hours       []Point  // of the week before Last
}

// Point is a count in the minute or hour that begins at a time, in Unix seconds.
type Point struct {
	At int64  `json:"t"`
	N  uint64 `json:"n"`
}

// errorLog holds the errors of the last week.
type errorLog struct {
	mu      sync.Mutex
	all     map[ErrorKey]*Error
	through time.Time // the file had counted the failures until then
	changed bool
	savedAt time.Time
}

// RecordFailure counts a failure. It ignores one that an earlier process has counted, because a master applies
// the end of its log again when it starts.
func (h *Store) RecordFailure(key ErrorKey, f cluster.Failure) {
	l, at, n := &h.errors, time.Unix(0, f.At), uint64(f.Count)
	l.mu.Lock()
	defer l.mu.Unlock()
	if !at.After(l.through) {
		return
	}
	e := l.all[key]
	if e == nil || at.Sub(e.Last) > errorLife {
		e = &Error{ErrorKey: key, First: at}
		l.put(e)
	}
	e.Count, e.Last, e.Example = e.Count+n, at, f.Task
	if len(e.Workers) < workersKept && !slices.Contains(e.Workers, f.Worker) {
		e.Workers = append(e.Workers, f.Worker)
	}
	if f.Step != "" && len(e.Steps) < stepsKept && !slices.Contains(e.Steps, f.Step) {
		e.Steps = append(e.Steps, f.Step)
	}
	e.Minutes = addPoint(e.Minutes, at.Truncate(time.Minute), n, time.Hour)
	e.Hours = addPoint(e.Hours, at.Truncate(time.Hour), n, errorLife)
	l.changed = true
}

// put adds an error. Those that occurred only once make room first, so that errors that each have their
// own title do not displace the others.
func (l *errorLog) put(e *Error) {
	if l.all == nil {
		l.all = make(map[ErrorKey]*Error)
	}
	if l.all[e.ErrorKey] == nil && len(l.all) >= errorsKept {
		var least *Error
		for _, x := range l.all {
			if least == nil || cmp.Or(cmp.Compare(min(x.Count, 2), min(least.Count, 2)), x.Last.Compare(least.Last)) < 0 {
				least = x
			}
		}
		delete(l.all, least.ErrorKey)
	}
	l.all[e.ErrorKey] = e
}

func addPoint(points []Point, at time.Time, n uint64, keep time.Duration) []Point {
	if last := len(points) - 1; last >= 0 && points[last].At >= at.Unix() {
		points[last].N += n
		return points
	}
	points = slices.DeleteFunc(points, func(p Point) bool { return p.At <= at.Add(-keep).Unix() })
	return append(points, Point{at.Unix(), n})
}

// RemoveErrors removes the errors whose latest task was deleted: it may have been the last one with that text.
func (h *Store) RemoveErrors(deleted func(task uint64, queue string) bool) {
	l := &h.errors
	l.mu.Lock()
	defer l.mu.Unlock()
	for key, e := range l.all {
		if deleted(e.Example, e.Queue) {
			delete(l.all, key)
			l.changed, l.savedAt = true, time.Time{}
		}
	}
}

// Errors returns copies of the errors of the last week, in no order.
func (h *Store) Errors() []Error { return h.errors.list() }

func (l *errorLog) list() []Error {
	l.mu.Lock()
	defer l.mu.Unlock()
	out := make([]Error, 0, len(l.all))
	for key, e := range l.all {
		if time.Since(e.Last) > errorLife {
			delete(l.all, key)
			l.changed = true
			continue
		}
		x := *e
		x.Workers, x.Minutes, x.Hours = slices.Clone(e.Workers), slices.Clone(e.Minutes), slices.Clone(e.Hours)
		x.Steps = slices.Clone(e.Steps)
		out = append(out, x)
	}
	return out
}
