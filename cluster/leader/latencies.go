package leader

import (
	"math"
	"slices"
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
	// FailedAttempts and FailedTries count the failures that FailedAttempt and FailedTry report.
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

// WasSuspended reports whether a task has been suspended since it became eligible. A suspended task
// keeps its position in the queue, so the time since EligibleAt then includes sleeps and waits for
// signals, and does not measure queueing.
func WasSuspended(t *fsm.Task) bool {
	return slices.ContainsFunc(t.Ended, func(a fsm.EndedAttempt) bool { return a.Cause == fsm.CauseParked && a.At > t.EligibleAt })
}

// recordEntry records the commit latency and the events of an applied entry.
func (l *latencyRecorder) recordEntry(a *fsm.Applied, now int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(a.Results) > 0 {
		l.commit.add(now - a.Stamp)
	}
	l.recordKinds(a.Events, a.Stamp)
	for i := range a.Events {
		ev := &a.Events[i]
		switch ev.Kind {
		case fsm.TaskAssigned:
			if ev.Cause == fsm.CauseNone && !WasSuspended(ev.Task) {
				l.queueLatencies(ev.Task.Queue).Wait.add(ev.Task.StartedAt - ev.Task.EligibleAt)
			}
		case fsm.TaskFinished:
			l.recordFinishedTask(ev)
		case fsm.TaskReady, fsm.TaskScheduled:
			l.recordAttempt(ev)
		case fsm.StepRecorded:
			if FailedTry(ev) != nil {
				l.queueLatencies(ev.Task.Queue).FailedTries++
			}
		}
	}
}

func (l *latencyRecorder) recordFinishedTask(ev *fsm.Event) {
	t := ev.Task
	q := l.queueLatencies(t.Queue)
	q.Total.add(t.FinishedAt - t.SubmittedAt)
	l.recordAttempt(ev)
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

// recordAttempt records the attempt that an event has ended, if any.
func (l *latencyRecorder) recordAttempt(ev *fsm.Event) {
	if n := len(ev.Task.Ended); ev.Fence != 0 && n > 0 {
		e := &ev.Task.Ended[n-1]
		q := l.queueLatencies(ev.Task.Queue)
		q.Run.add(e.At - e.StartedAt)
		if failed, _ := FailedAttempt(ev); failed {
			q.FailedAttempts++
		}
	}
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
