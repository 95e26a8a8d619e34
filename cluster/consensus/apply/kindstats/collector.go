package kindstats

import (
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
)

// Collector counts the samples of applied entries. The zero value is ready for use. It has no lock:
// Record and Reset require the state's write lock, and Report requires its read lock.
type Collector struct {
	// coveredFrom is the time from which no entry is missing, or 0 before the first entry. Like all
	// times here, it is the state machine's time in Unix nanoseconds.
	coveredFrom int64
	// oldest is the earliest time that is both covered and still in the series.
	oldest int64
	table  table
}

// Reset discards all statistics, because the state has been replaced by one whose time is now. The
// entries in between are unknown, so the earlier statistics would have a gap. If now is 0, the
// statistics start with the next entry.
func (c *Collector) Reset(now int64) { *c = Collector{coveredFrom: now} }

// Record counts the samples of an applied entry. now is the state machine's time after that entry.
func (c *Collector) Record(samples []leader.Sample, now int64) {
	if c.coveredFrom == 0 {
		c.coveredFrom = now
	}
	c.oldest = max(c.coveredFrom, oldestMinute(now))
	for i := range samples {
		switch s := &samples[i]; {
		case s.HasStarted:
			c.table.seriesFor(s.Task.Options, now, 0).countsAt(now).Wait.add(s.Wait)
		case s.Attempt != nil:
			c.recordAttempt(s, now)
		case s.FailedTry != nil:
			c.table.seriesFor(s.Task.Options, now, 0).countsAt(now).Failures++
		}
	}
}

// recordAttempt counts the attempt that has ended.
func (c *Collector) recordAttempt(sample *leader.Sample, now int64) {
	attempt, duration := sample.Attempt, sample.RunTime()
	if attempt.At < c.oldest { // a lost attempt is reported only once its worker can no longer resume it
		return
	}
	s := c.table.seriesFor(sample.Task.Options, now, duration)
	s.addRunTime(max(attempt.StartedAt, c.oldest), attempt.At)
	counts := s.countsAt(attempt.At)
	counts.Run.add(duration)
	switch attempt.Cause {
	case fsm.CauseCompleted:
		counts.Succeeded++
	case fsm.CauseFailed, fsm.CauseTimedOut:
		if sample.HasFailed {
			counts.Failures++
		}
	case fsm.CauseExpired, fsm.CauseTakenOver, fsm.CauseClosed, fsm.CauseRemoved, fsm.CauseLeft, fsm.CauseRevoked:
		counts.Lost++
	}
}

// oldestMinute returns the start of the oldest minute that a series holds at the time now.
func oldestMinute(now int64) int64 { return startOfMinute(now) - int64(MaxWindow) }
