package search

import (
	"strconv"

	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// scheduledIndex indexes Scheduled tasks by the reason why they wait. Delayed tasks are the most
// numerous, so they are in no set: they are the Scheduled tasks that have no other reason.
type scheduledIndex struct {
	idsByReason [record.ForWorkflow + 1]index.IDSet
	// retryingByGroup has the tasks that wait for a retry, keyed by Task.RetryGroup.
	retryingByGroup idSets
}

func (x *scheduledIndex) add(t *record.Task) {
	reason := t.ScheduledFor()
	if reason > record.ForDelay {
		x.idsByReason[reason].Add(t.ID)
	}
	if reason == record.ForRetry {
		x.retryingByGroup.add(groupKey(t.RetryGroup()), t.ID)
	}
}

func (x *scheduledIndex) remove(t *record.Task) {
	reason := t.ScheduledFor()
	if reason > record.ForDelay {
		x.idsByReason[reason].Remove(t.ID)
	}
	if reason == record.ForRetry {
		x.retryingByGroup.remove(groupKey(t.RetryGroup()), t.ID)
	}
}

func groupKey(group uint64) string { return strconv.FormatUint(group, 16) }

func (x *scheduledIndex) freeze() scheduledIndex {
	frozen := scheduledIndex{retryingByGroup: x.retryingByGroup.freeze()}
	for reason := range x.idsByReason {
		frozen.idsByReason[reason] = x.idsByReason[reason].Freeze()
	}
	return frozen
}

func (x *scheduledIndex) encode(e *index.Encoder) {
	for reason := range x.idsByReason {
		x.idsByReason[reason].Encode(e)
	}
	x.retryingByGroup.encode(e)
}

func (x *scheduledIndex) decode(d *index.Decoder) {
	for reason := range x.idsByReason {
		x.idsByReason[reason] = index.DecodeIDSet(d)
	}
	x.retryingByGroup.decode(d)
}

// requireScheduled restricts the query to the tasks that are Scheduled for a reason, which is a
// record.ScheduledFor. If group is not 0, the tasks must also be in that error group, which only
// retrying tasks can be.
func (q *Query) requireScheduled(reason uint32, group uint64) {
	x := &q.index.scheduled
	switch {
	case group != 0 && reason == uint32(record.ForRetry):
		q.Require(x.retryingByGroup.setByKey[groupKey(group)])
	case group != 0, reason >= uint32(len(x.idsByReason)):
		q.Require(nil)
	case reason == uint32(record.ForDelay):
		q.Require(q.index.InState(record.Scheduled))
		for other := record.ForRetry; other <= record.ForWorkflow; other++ {
			q.excludedSets = append(q.excludedSets, &x.idsByReason[other])
		}
	default:
		q.Require(&x.idsByReason[reason])
	}
}
