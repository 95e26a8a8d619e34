package apply

import (
	"cmp"
	"math/bits"
	"sync"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
)

// AttemptStats counts how the tasks of one queue and kind have finished, and how long their
// attempts ran.
type AttemptStats struct {
	Queue, Kind string // both are empty in the overflow record, which counts all pairs beyond maxStatsKeys
	// Succeeded, Dead and Cancelled count tasks.
	Succeeded, Dead, Cancelled uint32
	// Runs is a histogram of the run times of the attempts that have ended. Runs[0] counts those
	// below a millisecond, and Runs[i] those from 2^(i-1) up to 2^i ms. The last bucket also counts
	// all longer attempts.
	Runs [RunBuckets]uint32
	// Waits is a histogram of how long the attempts that have started had waited in their queue.
	// It has the same buckets as Runs.
	Waits [RunBuckets]uint32
	// Failures lists the attempts that failed or timed out, and the failed tries of steps, oldest
	// first, whether or not they are retried. If there are more than maxFailureSamples, it is a
	// uniform sample.
	Failures []Failure
	// PassedOn counts the attempts that failed only because a child task or a workflow step had
	// failed. Failures omits these attempts, because the original failure is listed instead, under
	// the queue and kind of the task in which it occurred.
	PassedOn uint32

	// skippedPerSample is how many failures are only counted, and not stored, after each failure
	// that is stored in Failures. It is 0 until Failures has overflowed.
	skippedPerSample uint32
}

// Failure is an attempt that failed or timed out, or a failed try of a step.
type Failure struct {
	Task uint64
	// At is the time of the failure, in Unix nanoseconds.
	At            int64
	Worker, Error string
	// Step is the name of the workflow step that failed. It is empty if the failure is that of a
	// whole attempt.
	Step string
	// Count is the number of failures that this record stands for. It can exceed 1 when
	// AttemptStats.Failures holds only a sample of all failures.
	Count uint32
}

// maxFailureSamples limits the length of AttemptStats.Failures.
const maxFailureSamples = 512

// addFailure adds a failure to the sample. When the sample is full, it drops every second element,
// and doubles the weight of the others.
func (s *AttemptStats) addFailure(f Failure) {
	if n := len(s.Failures); n > 0 && s.Failures[n-1].Count <= s.skippedPerSample {
		s.Failures[n-1].Count++
		return
	}
	if len(s.Failures) == maxFailureSamples {
		for i := range maxFailureSamples / 2 {
			s.Failures[i] = s.Failures[2*i]
			s.Failures[i].Count *= 2
		}
		s.Failures = s.Failures[:maxFailureSamples/2]
		s.skippedPerSample = 2*s.skippedPerSample + 1
	}
	f.Count = 1
	s.Failures = append(s.Failures, f)
}

// durationBucket returns the index in AttemptStats.Runs for a duration in nanoseconds.
func durationBucket(d int64) int {
	return min(bits.Len64(uint64(d)/fsm.Millisecond), RunBuckets-1)
}

// RunBuckets is the number of buckets in AttemptStats.Runs. The last bucket begins at 70 minutes.
const RunBuckets = 24

// maxStatsKeys limits how many pairs of queue and kind are counted separately.
const maxStatsKeys = 4096

// statsKey is the key by which attempts are grouped.
type statsKey struct{ queue, kind string }

// attemptCounter accumulates AttemptStats from the samples of applied entries, until take is called.
// It does not share the counters of the exported metrics, because those start only when a master
// becomes the leader.
type attemptCounter struct {
	mu         sync.Mutex
	list       []AttemptStats
	indexByKey map[statsKey]int // indexes into list

	// A cache of indexes into list. Tasks of one queue and kind usually share their options.
	indexByOptions map[*fsm.Options]int
}

// count counts the samples of an applied entry.
func (c *attemptCounter) count(samples []leader.Sample) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range samples {
		c.statsFor(samples[i].Task.Options).add(&samples[i])
	}
}

func (s *AttemptStats) add(sample *leader.Sample) {
	t, attempt := sample.Task, sample.Attempt
	if sample.HasStarted {
		s.Waits[durationBucket(sample.Wait)]++
	}
	if attempt != nil {
		s.Runs[durationBucket(sample.RunTime())]++
	}
	switch try := sample.FailedTry; {
	case try != nil:
		s.addFailure(Failure{Task: t.ID, At: try.At, Worker: t.Worker, Error: try.Error, Step: try.Name})
	case sample.HasFailed && sample.Origin != nil:
		s.PassedOn++
	case sample.HasFailed:
		s.addFailure(Failure{Task: t.ID, At: attempt.At, Worker: attempt.Worker, Error: cmp.Or(t.Error, attempt.Error)})
	}
	switch {
	case !sample.HasFinished:
	case t.State == fsm.Succeeded:
		s.Succeeded++
	case t.State == fsm.Dead:
		s.Dead++
	default:
		s.Cancelled++
	}
}

// statsFor returns the record for the queue and kind of o, and creates it if necessary.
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
