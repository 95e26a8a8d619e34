package timeseries

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/taskraft/taskraft/cluster"
)

const (
	// MaxErrors is the number of errors that a store counts. A further error evicts another.
	MaxErrors = 500
	// MaxWorkersPerError is the number of workers that an Error records.
	MaxWorkersPerError = 20
	// MaxStepsPerError is the number of workflow steps that an Error records.
	MaxStepsPerError = 5

	errorRetention = 7 * 24 * time.Hour
)

// ErrorKey identifies an error.
type ErrorKey struct{ Queue, Kind, Title string }

// Error counts the occurrences of one error in the tasks of one queue and kind. Both failed
// attempts and failed workflow steps count. Errors are the same if they have the same short
// description (see traceback.Title).
type Error struct {
	ErrorKey
	Count       uint64
	First, Last time.Time
	Example     uint64   // the task that failed last
	Workers     []string // the first workers that reported the error
	Steps       []string `json:",omitempty"` // the first workflow steps that failed with the error
	Minutes     []Point  // counts by minute, for the hour up to the latest failure
	Hours       []Point  // counts by hour, for the week up to the latest failure
}

// Point is the count for one minute or hour. At is its start, in Unix seconds.
type Point struct {
	At int64  `json:"t"`
	N  uint64 `json:"n"`
}

// errorLog holds the errors of the last week.
type errorLog struct {
	mu            sync.Mutex
	byKey         map[ErrorKey]*Error
	loadedThrough time.Time // the time of the newest failure in the loaded file
	dirty         bool
	savedAt       time.Time
}

// RecordFailure counts a failure. It ignores a failure that an earlier process has already counted,
// because a master replays the end of its log when it starts.
func (st *Store) RecordFailure(key ErrorKey, f cluster.Failure) {
	l := &st.errors
	at := time.Unix(0, f.At)
	n := uint64(f.Count)
	l.mu.Lock()
	defer l.mu.Unlock()
	if !at.After(l.loadedThrough) {
		return
	}
	e := l.byKey[key]
	if e == nil || at.Sub(e.Last) > errorRetention {
		e = &Error{ErrorKey: key, First: at}
		l.put(e)
	}
	e.Count += n
	e.Last = at
	e.Example = f.Task
	if len(e.Workers) < MaxWorkersPerError && !slices.Contains(e.Workers, f.Worker) {
		e.Workers = append(e.Workers, f.Worker)
	}
	if f.Step != "" && len(e.Steps) < MaxStepsPerError && !slices.Contains(e.Steps, f.Step) {
		e.Steps = append(e.Steps, f.Step)
	}
	e.Minutes = addPoint(e.Minutes, at.Truncate(time.Minute), n, time.Hour)
	e.Hours = addPoint(e.Hours, at.Truncate(time.Hour), n, errorRetention)
	l.dirty = true
}

// put adds an error. If the log is full, it evicts the least recent error, preferring those that
// occurred only once. That keeps a flood of unique titles from displacing the recurring errors.
func (l *errorLog) put(e *Error) {
	if l.byKey == nil {
		l.byKey = make(map[ErrorKey]*Error)
	}
	if l.byKey[e.ErrorKey] == nil && len(l.byKey) >= MaxErrors {
		var victim *Error
		for _, x := range l.byKey {
			if victim == nil || cmp.Or(cmp.Compare(min(x.Count, 2), min(victim.Count, 2)), x.Last.Compare(victim.Last)) < 0 {
				victim = x
			}
		}
		delete(l.byKey, victim.ErrorKey)
	}
	l.byKey[e.ErrorKey] = e
}

func addPoint(points []Point, at time.Time, n uint64, retention time.Duration) []Point {
	if last := len(points) - 1; last >= 0 && points[last].At >= at.Unix() {
		points[last].N += n
		return points
	}
	points = slices.DeleteFunc(points, func(p Point) bool { return p.At <= at.Add(-retention).Unix() })
	return append(points, Point{at.Unix(), n})
}

// RemoveErrors forgets each error for which the task that failed last has been deleted. That task
// may have been the only remaining one with the error's text, and the text must not outlive the
// deletion.
func (st *Store) RemoveErrors(isDeleted func(task uint64, queue string) bool) {
	l := &st.errors
	l.mu.Lock()
	defer l.mu.Unlock()
	for key, e := range l.byKey {
		if isDeleted(e.Example, e.Queue) {
			delete(l.byKey, key)
			l.dirty, l.savedAt = true, time.Time{}
		}
	}
}

// Errors returns copies of the last week's errors, in no particular order.
func (st *Store) Errors() []Error { return st.errors.list() }

func (l *errorLog) list() []Error {
	l.mu.Lock()
	defer l.mu.Unlock()
	out := make([]Error, 0, len(l.byKey))
	for key, e := range l.byKey {
		if time.Since(e.Last) > errorRetention {
			delete(l.byKey, key)
			l.dirty = true
			continue
		}
		x := *e
		x.Workers = slices.Clone(e.Workers)
		x.Minutes = slices.Clone(e.Minutes)
		x.Hours = slices.Clone(e.Hours)
		x.Steps = slices.Clone(e.Steps)
		out = append(out, x)
	}
	return out
}
