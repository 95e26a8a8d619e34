package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/index"
)

// DeadForecast is the state of a dry run of a RetryDead command, which counts the tasks that it
// would retry and skip. The zero value starts a new forecast.
type DeadForecast struct {
	Retried, Skipped uint64

	// currentGroupID identifies the group of dead tasks at which the dry run continues.
	currentGroupID uint64
	// lastTaskPosition is the time of death and the ID of the last task that the dry run has
	// examined.
	lastTaskPosition index.Key

	retriedIDs index.IDSet
	// takenUniqueKeys holds the unique keys of the tasks that would be retried.
	takenUniqueKeys    map[KeyQuery]bool
	addedLengthByQueue map[string]queueLength // what the retried tasks add to each queue that has a length limit
	// fullQueues lists the ordered queues in which the retry would skip a task because the queue is
	// full. To preserve the order, it would skip all later tasks of those queues too.
	fullQueues []string
}

// ForecastDead continues the dry run f of the RetryDead command c. It examines at most limit
// further tasks, in the order in which the command would retry them, and reports whether the dry
// run is complete.
func (m *Machine) ForecastDead(c *fsmpb.RetryDead, f *DeadForecast, limit int) (done bool) {
	if f.takenUniqueKeys == nil {
		f.takenUniqueKeys, f.addedLengthByQueue = map[KeyQuery]bool{}, map[string]queueLength{}
	}
	failed := func(p Parent) bool { return m.hasFailed(p.Task) && !f.retriedIDs.Has(p.Task) }
	m.deadLetters.groups.Ascend(f.currentGroupID, func(key uint64, g *deadGroupIndex) bool {
		if !g.matches(key, c) {
			return true
		}
		if key != f.currentGroupID {
			f.currentGroupID, f.lastTaskPosition = key, index.Key{}
		}
		for it := range g.tasks.From(index.Key{At: f.lastTaskPosition.At, ID: f.lastTaskPosition.ID + 1}) {
			if t, _ := m.tasks.Get(it.ID); !m.isTooLateToRetry(t, nil) && !slices.ContainsFunc(m.parentsToCheckBeforeRetry(t), failed) && f.tryReserveUniqueKeyAndCapacity(m.queueStates[t.Queue], t) {
				f.retriedIDs.Add(t.ID)
				f.Retried++
			} else {
				f.Skipped++
			}
			f.lastTaskPosition = it
			limit--
			if limit == 0 {
				return false
			}
		}
		return true
	})
	return limit > 0
}

// tryReserveUniqueKeyAndCapacity reports whether t can be retried, given the unique keys and queue capacity
// that the earlier tasks of the forecast use. If so, it reserves t's key and capacity. A per-worker
// task (target) of a broadcast needs neither.
func (f *DeadForecast) tryReserveUniqueKeyAndCapacity(q *queueState, t *Task) bool {
	if slices.Contains(f.fullQueues, t.Queue) || q.m.isStale(t) {
		return false
	}
	if o := q.m.retryOutcome(t); o != Accepted {
		q.m.recordFullQueue(&f.fullQueues, t.Queue, o)
		return false
	}
	if t.Target() != nil {
		return true
	}
	keyed := t.Extras != nil && t.Extras.UniqueKey != ""
	if keyed && f.takenUniqueKeys[q.m.UniqueKeyOf(t)] {
		return false
	}
	if q.hasLengthLimit() {
		added := f.addedLengthByQueue[t.Queue]
		added.tasks++
		added.bytes += q.m.bytesAfterRetryOrMove(t)
		if !q.hasCapacityFor(added) {
			q.m.recordFullQueue(&f.fullQueues, t.Queue, QueueFull)
			return false
		}
		f.addedLengthByQueue[t.Queue] = added
	}
	if keyed {
		f.takenUniqueKeys[q.m.UniqueKeyOf(t)] = true
	}
	return true
}
