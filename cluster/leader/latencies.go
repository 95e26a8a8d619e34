package leader

import (
	"math"
	"sync"

	"github.com/taskraft/taskraft/fsm"
)

// Histogram counts durations in exponential buckets, four for each power of two. The upper bound of
// bucket i is 2^((i+FirstBucketExponent)/4) seconds.
type Histogram struct {
	Count   uint64
	Sum     float64 // seconds
	Buckets [NumBuckets]uint64
}

const (
	// FirstBucketExponent puts the upper bound of the first bucket at about a microsecond.
	FirstBucketExponent = -80
	// NumBuckets is the number of buckets. The upper bound of the last one is about a year.
	NumBuckets = 181
)

// quarterBounds are the bucket bounds within one power of two, as fractions like those of
// math.Frexp.
var quarterBounds = [...]float64{0.5, 0.5 * 1.189207115002721, 0.5 * math.Sqrt2, 0.5 * 1.681792830507429}

// add counts a duration in nanoseconds.
func (h *Histogram) add(ns int64) {
	s := float64(max(ns, 0)) / 1e9
	h.Count++
	h.Sum += s
	if s == 0 {
		h.Buckets[0]++
		return
	}
	frac, exp := math.Frexp(s)
	i := 0
	for i < len(quarterBounds) && frac > quarterBounds[i] {
		i++
	}
	h.Buckets[min(max((exp-1)*len(quarterBounds)+i-FirstBucketExponent, 0), NumBuckets-1)]++
}

// QueueLatencies holds the latencies and results of a queue's tasks. It covers the periods in which
// this process has been the leader.
type QueueLatencies struct {
	// Queue is the queue's name. All queues beyond the first thousand share one QueueLatencies,
	// whose name is OverflowName.
	Queue string
	// Wait is the time from when an attempt could start until it started. Run is the duration of
	// ended attempts. Total is the time from submit until the task finished.
	Wait, Run, Total Histogram
	// FailedAttempts and FailedTries count the samples with HasFailed and with a FailedTry.
	FailedAttempts, FailedTries uint64
	// Ended counts finished tasks by kind and terminal state.
	Ended map[string]*[fsm.Cancelled + 1]uint64
	// Kinds has the latencies and failures by kind.
	Kinds map[string]*KindLatencies
}

// OverflowName is the name under which the queues and kinds beyond the tracking limit are counted
// together. No queue has this name.
const OverflowName = "_other"

// maxTrackedNames limits the number of queues that are counted separately, and also the number of
// kinds across all queues.
const maxTrackedNames = 1000

// latencyRecorder collects the latencies of each queue, and the commit latency of entries.
type latencyRecorder struct {
	mu        sync.Mutex
	queues    map[string]*QueueLatencies
	lastQueue *QueueLatencies // cached, because consecutive events usually concern the same queue
	numKinds  int
	kinds     kindIndex
	commit    Histogram
	samples   []Sample // a buffer for one entry
}

// QueueLatencies calls f with each queue's latencies. f must be fast, because it blocks the apply
// of entries.
func (e *Engine) QueueLatencies(f func(*QueueLatencies)) {
	l := &e.latencies
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, q := range l.queues {
		f(q)
	}
}

// CommitLatencies returns how long entries took from proposal to apply while this master was the
// leader.
func (e *Engine) CommitLatencies() Histogram {
	e.latencies.mu.Lock()
	defer e.latencies.mu.Unlock()
	return e.latencies.commit
}

// recordEntry records the commit latency and the events of an applied entry.
func (l *latencyRecorder) recordEntry(a *fsm.Applied, now int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(a.Results) > 0 {
		l.commit.add(now - a.Stamp)
	}
	l.expireKinds(a.Stamp)
	l.samples = AppendSamples(l.samples[:0], a.Events)
	for i := range l.samples {
		l.recordSample(&l.samples[i], a.Stamp)
	}
	clear(l.samples) // frees the tasks
}

// recordSample counts a sample for its queue and its kind. now is the entry's stamp.
func (l *latencyRecorder) recordSample(s *Sample, now int64) {
	q := l.queueLatencies(s.Task.Queue)
	if s.HasStarted {
		q.Wait.add(s.Wait)
		l.kindLatencies(s.Task.Options, now).Wait.add(s.Wait)
	}
	if s.Attempt != nil {
		q.Run.add(s.RunTime())
		l.kindLatencies(s.Task.Options, now).Run.add(s.RunTime())
	}
	if s.HasFailed {
		q.FailedAttempts++
		l.kindLatencies(s.Task.Options, now).Failures++
	}
	if s.FailedTry != nil {
		q.FailedTries++
		l.kindLatencies(s.Task.Options, now).Failures++
	}
	if s.HasFinished {
		l.recordFinishedTask(q, s.Task)
	}
}

func (l *latencyRecorder) recordFinishedTask(q *QueueLatencies, t *fsm.Task) {
	q.Total.add(t.FinishedAt - t.SubmittedAt)
	states := q.Ended[t.Kind]
	if states == nil {
		kind := t.Kind
		if l.numKinds >= maxTrackedNames {
			kind = OverflowName
		}
		states = q.Ended[kind]
		if states == nil {
			states = new([fsm.Cancelled + 1]uint64)
			q.Ended[kind] = states
			l.numKinds++
		}
	}
	states[t.State]++
}

func (l *latencyRecorder) queueLatencies(queue string) *QueueLatencies {
	if l.lastQueue != nil && l.lastQueue.Queue == queue {
		return l.lastQueue
	}
	q := l.queues[queue]
	if q == nil && len(l.queues) >= maxTrackedNames {
		queue = OverflowName
		q = l.queues[queue]
	}
	if q == nil {
		q = &QueueLatencies{Queue: queue, Ended: make(map[string]*[fsm.Cancelled + 1]uint64), Kinds: make(map[string]*KindLatencies)}
		if l.queues == nil {
			l.queues = make(map[string]*QueueLatencies)
		}
		l.queues[queue] = q
	}
	l.lastQueue = q
	return q
}
