package fsm

import (
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
)

// retentionState holds the cluster-wide state of retention. Each queueState lists its own finished
// tasks.
type retentionState struct {
	maxCount         uint64 // the cluster-wide limit on retained records; 0 means the default
	removedTaskCount uint64 // how many finished tasks were ever removed from the state, by retention or by deletion
	// repositionJobs holds the jobs in progress that move records to new positions in the retention
	// lists (see queue_relist.go). A job starts when a queue's age limit changes, or when a batch's
	// tasks become more or less strongly protected from retention.
	repositionJobs ordered.Map[string, *fsmpb.Relisting]

	// The remaining fields are indexes, which are derived from the rest of the state.
	counts              [numRecordClasses]int64     // finished tasks over all queues
	queuesByNextRemoval [numRecordClasses]queueHeap // ordered by the time at which each queue's next record is removed
	// longestQueues orders the queues of queuesByNextRemoval by their number of removable records, highest
	// first. Its keys are negated, because it is a min-heap.
	longestQueues   [numRecordClasses]queueHeap
	highLimitQueues ordered.Set[namedDeadline] // the queues whose own limits exceed DefaultRetainAll, ordered by that limit
	pinnedTasks     map[uint64]pinCounts       // reference counts of the tasks whose records others need; see task_inputs.go
	// pinnedBatches counts, by batch id, the references that protect all tasks of that batch from
	// retention.
	pinnedBatches map[uint64]pinCounts
}

func newRetentionState() retentionState {
	return retentionState{
		repositionJobs:  ordered.NewMap[string, *fsmpb.Relisting](),
		highLimitQueues: newNamedDeadlineSet(),
		pinnedTasks:     make(map[uint64]pinCounts),
		pinnedBatches:   make(map[uint64]pinCounts),
	}
}

// snapshot adds everything except the indexes to meta.
func (x *retentionState) snapshot(meta *fsmpb.Meta) {
	meta.RetainCount = x.maxCount
	meta.TrimmedTotal = x.removedTaskCount
	for _, r := range x.repositionJobs.Values() {
		meta.Relistings = append(meta.Relistings, proto.CloneOf(r))
	}
}

// loadMeta restores the fields that retentionState.snapshot has added to meta.
func (x *retentionState) loadMeta(meta *fsmpb.Meta) {
	x.maxCount = meta.RetainCount
	x.removedTaskCount = meta.TrimmedTotal
	for _, r := range meta.Relistings {
		x.repositionJobs.Set(repositionJobKey(r), r)
	}
}

func (x *retentionState) addToHash(h base.Hash) base.Hash {
	if x.maxCount == 0 {
		return h
	}
	return h.Word(x.maxCount)
}

// hasWork reports whether ticks still have to move records to new positions in the retention lists.
func (x *retentionState) hasWork() bool { return x.repositionJobs.Len() > 0 }

// nextDue returns the queue whose next finished task expires first, if there is one.
func (x *retentionState) nextDue() (next namedDeadline, ok bool) {
	for _, queues := range x.queuesByNextRemoval {
		if len(queues) > 0 && (!ok || queues[0].toNamedDeadline().before(next)) {
			next = queues[0].toNamedDeadline()
			ok = true
		}
	}
	return next, ok
}

// finishedTasks returns how many finished tasks are kept.
func (x *retentionState) finishedTasks() (n int64) {
	for _, count := range x.counts {
		n += count
	}
	return n
}

// strongestProtection returns how strongly t's record is protected from retention because others need it.
// It is the stronger of the protection of t itself and that of all tasks in t's batch.
func (x *retentionState) strongestProtection(t *Task) pinStrength {
	p := noPin
	if len(x.pinnedTasks) > 0 {
		p = x.pinnedTasks[t.ID].strongest()
	}
	if !t.Extras.IsPlain() && t.Extras.Batch != 0 {
		batchPin := x.pinnedBatches[t.Extras.Batch].strongest()
		p = max(p, pinStrength(x.settingUsedForPosition(retentionSettingID{batch: t.Extras.Batch}, t.ID, int64(batchPin))))
	}
	return p
}

// awaitsRetry reports whether t's record is exempt from its age limit. It is exempt while a retry
// of a Dead or Cancelled task would need it. The retried task would either read t's result, or
// resume t as its child task.
func (x *retentionState) awaitsRetry(class recordClass, t *Task) bool {
	return (class == keptForRetry && t.State == Succeeded) || (t.IsChild() && x.strongestProtection(t) == pinForRetry)
}

// settingUsedForPosition returns the value of a retention setting that a task's position in the
// retention lists is based on. Normally that is the setting's current value. After a change of the
// setting, moving the records takes several log entries, and the records that have not moved yet
// still use the old value.
func (x *retentionState) settingUsedForPosition(setting retentionSettingID, id uint64, current int64) int64 {
	if x.repositionJobs.Len() == 0 {
		return current
	}
	switch r, ok := x.repositionJobs.Get(setting.key()); {
	case !ok:
		return current
	case id <= r.Next:
		return r.Old
	default:
		return r.New
	}
}

// defaultMaxCount returns DefaultRetainAll, or the limit of a single queue if that is higher.
func (x *retentionState) defaultMaxCount() uint64 {
	limit := uint64(DefaultRetainAll)
	if it, ok := x.highLimitQueues.Max(); ok {
		limit = max(limit, uint64(it.at))
	}
	return limit
}

// indexQueueLimit updates highLimitQueues after a change of a queue's settings.
func (x *retentionState) indexQueueLimit(q *queueState) {
	limit := int64(0)
	if n := min(max(q.rec.settings.GetRetainCount(), q.rec.settings.GetRetainDeadCount()), 1<<63-1); n > DefaultRetainAll {
		limit = int64(n)
	}
	if limit == q.indexedRetainCountLimit {
		return
	}
	if q.indexedRetainCountLimit != 0 {
		x.highLimitQueues.Delete(namedDeadline{at: q.indexedRetainCountLimit, name: q.rec.name})
	}
	if limit != 0 {
		x.highLimitQueues.Set(namedDeadline{at: limit, name: q.rec.name})
	}
	q.indexedRetainCountLimit = limit
}

// indexQueue updates the heaps after a change of a queue's finished tasks or settings.
func (x *retentionState) indexQueue(q *queueState) {
	for class := range numRecordClasses {
		if k := &q.retentionLists[class]; class == ordinaryRecord || k.expiryHeapSlot.key != 0 || k.removalOrder.Len() > 0 {
			x.setDue(q, class, q.nextTrimAt(class))
		}
	}
}

// setDue sets when a queue next has a record of a class to remove. 0 means never.
func (x *retentionState) setDue(q *queueState, class recordClass, at int64) {
	k := &q.retentionLists[class]
	removable := int64(k.removalOrder.Len())
	if at == 0 {
		removable = 0
	}
	x.queuesByNextRemoval[class].set(q, &k.expiryHeapSlot, at)
	x.longestQueues[class].set(q, &k.lengthHeapSlot, -removable)
}
