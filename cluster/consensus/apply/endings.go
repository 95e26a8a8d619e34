package apply

import (
	"cmp"
	"math/bits"
	"sync"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
)

// AttemptStats says how tasks of one queue and kind ended, and how long their attempts ran.
type AttemptStats struct {
	Queue, Kind string // both "": all beyond the first few thousand pairs
	// Succeeded, Dead and Cancelled count tasks.
	Succeeded, Dead, Cancelled uint32
	// Runs counts attempts that succeeded, were suspended, failed or timed out: Runs[0] has those below a
	// millisecond, Runs[i] those below 2^i ms, the last one also all that took longer.
	Runs [RunBuckets]uint32
	// Waits counts, in the same buckets, how long finished tasks waited for their last attempt.
	Waits [RunBuckets]uint32
	// Failures are the attempts that failed or timed out, and the failed tries of steps, oldest first, whether or not
	// they are retried. Of more than maxFailureSamples it is an even sample.
	Failures []Failure
	// PassedOn counts the other failed attempts: their errors are those of a child task or a try, whose Failures have them.
	PassedOn uint32

	extraPerSample uint32 // how many attempts a Failure stands for, less one
}

// Failure is an attempt that failed or timed out, or a failed try of a step.
type Failure struct {
	Task          uint64
	At            int64 // Unix nanoseconds
	Worker, Error string
	Step          string // the name, for a try
	Count         uint32 // attempts that it stands for in a sample
}

// maxFailureSamples bounds the sample of one queue and kind.
const maxFailureSamples = 512

// addFailure adds a failure. When the sample is full, every second one stands for its successor too.
func (s *AttemptStats) addFailure(f Failure) {
	if n := len(s.Failures); n > 0 && s.Failures[n-1].Count <= s.extraPerSample {
		s.Failures[n-1].Count++
		return
	}
	if len(s.Failures) == maxFailureSamples {
		for i := range maxFailureSamples / 2 {
			s.Failures[i] = s.Failures[2*i]
			s.Failures[i].Count *= 2
		}
		s.Failures, s.extraPerSample = s.Failures[:maxFailureSamples/2], 2*s.extraPerSample+1
	}
	f.Count = 1
	s.Failures = append(s.Failures, f)
}

// toBucket returns the index in AttemptStats.Runs for a duration in nanoseconds.
func toBucket(d int64) int { return min(bits.Len64(uint64(max(d, 0))/fsm.Millisecond), RunBuckets-1) }

// RunBuckets is the number of buckets of AttemptStats.Runs; the last one begins at 70 minutes.
const RunBuckets = 24

// maxStatsKeys bounds how many pairs of queue and kind are counted apart.
const maxStatsKeys = 4096

// statsKey is what endings are counted by.
type statsKey struct{ queue, kind string }

// attemptCounter counts what the applied entries ended, until somebody takes it. Metrics have their own
// counts, since they begin with a master's leadership.
type attemptCounter struct {
	mu         sync.Mutex
	list       []AttemptStats
	indexByKey map[statsKey]int // in list

	indexByOptions map[*fsm.Options]int // in list; tasks of one queue and kind mostly share their options
}

// countEvents counts the events of an applied entry.
func (c *attemptCounter) countEvents(events []fsm.Event) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range events {
		switch ev := &events[i]; ev.Kind {
		case fsm.TaskFinished:
			stats := c.statsFor(ev.Task.Options)
			switch ev.Task.State {
			case fsm.Succeeded:
				stats.Succeeded++
			case fsm.Dead:
				stats.Dead++
			default:
				stats.Cancelled++
			}
			c.countAttempt(ev)
		case fsm.TaskReady, fsm.TaskScheduled:
			c.countAttempt(ev)
		case fsm.StepRecorded:
			if try := leader.FailedTry(ev); try != nil {
				c.statsFor(ev.Task.Options).addFailure(Failure{Task: ev.Task.ID, At: try.At, Worker: ev.Task.Worker, Error: try.Error, Step: try.Name})
			}
		}
	}
}

// countAttempt counts the attempt that an event ended, if it ended one by itself.
func (c *attemptCounter) countAttempt(ev *fsm.Event) {
	n := len(ev.Task.Ended)
	if ev.Fence == 0 || n == 0 {
		return
	}
	a := &ev.Task.Ended[n-1]
	switch a.Cause {
	case fsm.CauseParked: // without these, workflows that wait would leave only their failures to count
		c.statsFor(ev.Task.Options).Runs[toBucket(a.At-a.StartedAt)]++
	case fsm.CauseCompleted, fsm.CauseFailed, fsm.CauseTimedOut:
		stats := c.statsFor(ev.Task.Options)
		stats.Runs[toBucket(a.At-a.StartedAt)]++
		if ev.Kind == fsm.TaskFinished && !leader.WasSuspended(ev.Task) { // before a retry, EligibleAt is already the next attempt's
			stats.Waits[toBucket(a.StartedAt-ev.Task.EligibleAt)]++
		}
		switch failed, origin := leader.FailedAttempt(ev); {
		case failed && origin != nil:
			stats.PassedOn++
		case failed:
			stats.addFailure(Failure{Task: ev.Task.ID, At: a.At, Worker: a.Worker, Error: cmp.Or(ev.Task.Error, a.Error)})
		}
	}
}

func (c *attemptCounter) statsFor(o *fsm.Options) *AttemptStats {
	if i, ok := c.indexByOptions[o]; ok {
		return &c.list[i]
	}
	key := statsKey{o.Queue, o.Kind}
	i, ok := c.indexByKey[key]
	if !ok && len(c.list) >= maxStatsKeys {
		key = statsKey{}
		i, ok = c.indexByKey[key]
	}
	if !ok {
		if c.indexByKey == nil {
			c.indexByKey = make(map[statsKey]int)
		}
		i = len(c.list)
		c.indexByKey[key] = i
		c.list = append(c.list, AttemptStats{Queue: key.queue, Kind: key.kind})
	}
	if c.indexByOptions == nil || len(c.indexByOptions) >= maxStatsKeys {
		c.indexByOptions = make(map[*fsm.Options]int)
	}
	c.indexByOptions[o] = i
	return &c.list[i]
}

func (c *attemptCounter) take() []AttemptStats {
	c.mu.Lock()
	defer c.mu.Unlock()
	list := c.list
	c.list = make([]AttemptStats, 0, len(list))
	clear(c.indexByOptions)
	clear(c.indexByKey)
	return list
}
