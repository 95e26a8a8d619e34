package leader

import (
	"time"

	"github.com/taskraft/taskraft/fsm"
)

const (
	// MaxKindLatencies limits the pairs of queue and kind that have latencies of their own. Further
	// kinds are counted under the kind OverflowName of their queue.
	MaxKindLatencies = 200
	// kindIdleTimeout is how long a pair must be unused before a new pair can take its place.
	kindIdleTimeout = int64(time.Hour)
	// kindExpiryInterval is the shortest time between two searches for unused pairs.
	kindExpiryInterval = int64(time.Minute)
)

// KindLatencies holds the latencies and failures of one kind in one queue.
type KindLatencies struct {
	// Wait has the QueueWait of attempts, and Run the duration of each EndedAttempt.
	Wait, Run Histogram
	// Failures counts the failures that FailedAttempt and FailedTry report.
	Failures uint64

	usedAt int64 // the stamp of the last entry that concerned the kind
}

// kindIndex finds the KindLatencies of tasks, and limits their number.
type kindIndex struct {
	count      int // the number of KindLatencies, apart from those under OverflowName
	nextExpiry int64

	// A cache, because consecutive events usually concern tasks that share their options.
	lastOptions *fsm.Options
	last        *KindLatencies
}

// recordKinds records the events of an applied entry by kind. now is the entry's stamp.
func (l *latencyRecorder) recordKinds(events []fsm.Event, now int64) {
	if l.kinds.count >= MaxKindLatencies && now >= l.kinds.nextExpiry {
		l.removeIdleKinds(now)
	}
	for i := range events {
		switch ev := &events[i]; ev.Kind {
		case fsm.TaskAssigned:
			if wait, ok := QueueWait(ev); ok {
				l.kindLatencies(ev.Task.Options, now).Wait.add(wait)
			}
		case fsm.TaskFinished, fsm.TaskReady, fsm.TaskScheduled, fsm.AttemptVoid:
			attempt := EndedAttempt(ev)
			if attempt == nil {
				continue
			}
			k := l.kindLatencies(ev.Task.Options, now)
			k.Run.add(attempt.At - attempt.StartedAt)
			if failed, _ := FailedAttempt(ev); failed {
				k.Failures++
			}
		case fsm.StepRecorded:
			if FailedTry(ev) != nil {
				l.kindLatencies(ev.Task.Options, now).Failures++
			}
		}
	}
}

// kindLatencies returns the latencies that count the tasks with the options o, and marks them as
// used.
func (l *latencyRecorder) kindLatencies(o *fsm.Options, now int64) *KindLatencies {
	if o != l.kinds.lastOptions {
		l.kinds.last = l.findOrAddKind(o)
		l.kinds.lastOptions = o
	}
	l.kinds.last.usedAt = now
	return l.kinds.last
}

func (l *latencyRecorder) findOrAddKind(o *fsm.Options) *KindLatencies {
	q := l.queueLatencies(o.Queue)
	kind := o.Kind
	k := q.Kinds[kind]
	if k == nil && l.kinds.count >= MaxKindLatencies {
		kind = OverflowName
		k = q.Kinds[kind]
	}
	if k == nil {
		k = new(KindLatencies)
		q.Kinds[kind] = k
		if kind != OverflowName {
			l.kinds.count++
		}
	}
	return k
}

// removeIdleKinds removes the pairs that have been unused for kindIdleTimeout. Their counts are not
// moved to OverflowName, because Prometheus would take the increase for new attempts.
func (l *latencyRecorder) removeIdleKinds(now int64) {
	l.kinds.nextExpiry = now + kindExpiryInterval
	l.kinds.lastOptions = nil
	for _, q := range l.queues {
		for kind, k := range q.Kinds {
			if kind != OverflowName && now-k.usedAt > kindIdleTimeout {
				delete(q.Kinds, kind)
				l.kinds.count--
			}
		}
	}
}
