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
	// Wait and Run are as in QueueLatencies.
	Wait, Run Histogram
	// Failures counts failed attempts and failed tries.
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

// expireKinds removes the pairs that have been unused for kindIdleTimeout, if there is no room for
// another pair. Their counts are not moved to OverflowName, because Prometheus would take the
// increase for new attempts.
func (l *latencyRecorder) expireKinds(now int64) {
	if l.kinds.count < MaxKindLatencies || now < l.kinds.nextExpiry {
		return
	}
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
