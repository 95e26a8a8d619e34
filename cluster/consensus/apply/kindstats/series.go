package kindstats

import (
	"iter"
	"time"
)

const (
	// MinWindow is the shortest window of a Query.
	MinWindow = time.Minute
	// MaxWindow is the longest window of a Query.
	MaxWindow = time.Hour

	minute = int64(time.Minute)
	// numMinutes is the length of a series: the longest window, and the current minute.
	numMinutes = int64(MaxWindow/time.Minute) + 1
)

// Key identifies a row of statistics.
type Key struct {
	// Queue is empty only in the overflow row that several queues share.
	Queue string
	// Kind is empty for tasks without a kind, and in overflow rows.
	Kind string
	// Overflow marks a row that adds up the kinds that have no row of their own.
	Overflow bool
}

// sharedOverflow is the key of the row for the queues that have no overflow row of their own.
var sharedOverflow = Key{Overflow: true}

// Counts holds the statistics of one row over a period.
type Counts struct {
	// Succeeded counts the attempts that completed their task, and Lost those that ended with the
	// session of their worker.
	Succeeded, Lost uint64
	// Failures counts the failures that leader.FailedAttempt and leader.FailedTry report.
	Failures uint64
	// RunSeconds is how long attempts occupied worker slots within the period. It is a float,
	// because the sum over a large cluster could overflow a count of nanoseconds.
	RunSeconds float64
	// Run has the whole duration of each attempt that ended in the period, for whatever cause.
	// Wait has the queue wait of the attempts that started in the period.
	Run, Wait Histogram
}

func (c *Counts) merge(other *Counts) {
	c.Succeeded += other.Succeeded
	c.Lost += other.Lost
	c.Failures += other.Failures
	c.RunSeconds += other.RunSeconds
	c.Run.merge(&other.Run)
	c.Wait.merge(&other.Wait)
}

// minuteCounts holds the statistics of one row in one minute.
type minuteCounts struct {
	start int64 // Unix nanoseconds
	Counts
}

// series is a ring of the last minutes of one row. A minute is allocated on first use.
type series struct {
	newest  *minuteCounts
	minutes [numMinutes]*minuteCounts
}

// startOfMinute rounds a time in Unix nanoseconds down to a whole minute.
func startOfMinute(at int64) int64 { return at - at%minute }

// countsAt returns the counts of the minute that contains the time at. That minute must be one of
// the last numMinutes, because it replaces any other minute in its place in the ring.
func (s *series) countsAt(at int64) *Counts {
	if m := s.newest; m != nil && at >= m.start && at-m.start < minute {
		return &m.Counts
	}
	start := startOfMinute(at)
	position := at / minute % numMinutes
	m := s.minutes[position]
	if m == nil {
		m = &minuteCounts{start: start}
		s.minutes[position] = m
	} else if m.start != start {
		*m = minuteCounts{start: start}
	}
	if s.newest == nil || start > s.newest.start {
		s.newest = m
	}
	return &m.Counts
}

// addRunTime divides the time from start until end among the minutes that it spans. Counting all of
// a long attempt in its last minute would give a short window more run time than the workers had.
func (s *series) addRunTime(start, end int64) {
	for start < end {
		until := min(startOfMinute(start)+minute, end)
		s.countsAt(start).RunSeconds += seconds(until - start)
		start = until
	}
}

// minutesSince yields the minutes that start at or after the time from, in no particular order.
func (s *series) minutesSince(from int64) iter.Seq[*minuteCounts] {
	return func(yield func(*minuteCounts) bool) {
		for _, m := range &s.minutes {
			if m != nil && m.start >= from && !yield(m) {
				return
			}
		}
	}
}

// isIdleSince reports whether the series has no minute that starts at or after the time from.
func (s *series) isIdleSince(from int64) bool { return s.newest == nil || s.newest.start < from }

func seconds(nanoseconds int64) float64 { return float64(nanoseconds) * 1e-9 }
