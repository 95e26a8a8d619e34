package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// forecastCancellation returns the outcome of a cancellation or a kill for t, and reports the callbacks
// that it causes.
func (m *Machine) forecastCancellation(f *Forecast, t *Task, relation Relation, report func(Effect)) Outcome {
	kills := f.Operation.GetKill() && relation == Matched
	switch {
	case kills:
		if o := m.checkKill(t); o != Accepted {
			return o
		}
	case relation == Matched && f.ByID && t.Saga != NoSaga && (t.State == Dead || t.AfterKill != 0):
	case t.State == Cancelled, t.Cancelling():
		return Duplicate
	case t.State.Terminal(), relation == Dependent && !t.IsBlocked():
		return AlreadyTerminal
	case relation == Dependent && t.Extras.AfterRun:
		f.bystanders = append(f.bystanders, candidate{t.ID, Released})
		return Duplicate
	}
	f.IsIrreversible = f.IsIrreversible || (relation != Matched && relation != Dependent) || !m.isRestoredByRetry(t)
	getsCancelSignal := relation == Child && t.Extras.CancelSignal != "" && (t.Attempts > 0 || t.IsWorkflow())
	if relation == Caller || relation == Released || relation == Awaited || getsCancelSignal {
		f.reached.Add(t.ID)
		return Accepted
	}
	f.spread(m, t)
	callbacks := f.finishBatchTask(m, t)
	if kills && t.Extras != nil {
		callbacks = slices.Concat(callbacks, t.Extras.OnDead)
	}
	if t.Extras != nil && t.Unfinished() {
		callbacks = slices.Concat(callbacks, t.Extras.FollowUp)
	}
	for _, spec := range callbacks {
		f.IsIrreversible = true
		report(Effect{Queue: queueName(spec.GetQueue()), Relation: Callback, Outcome: Accepted})
	}
	return Accepted
}

// isAwaitedAfterCancellation reports whether t is a child task that goes on, because the operation cancels
// its saga, or that saga has already given it up.
func (m *Machine) isAwaitedAfterCancellation(f *Forecast, t *Task, relation Relation) bool {
	isViaSaga := relation == Child || (relation == Matched && !f.ByID)
	if !isViaSaga || f.Operation.GetKill() || !t.Unfinished() || t.Cancelling() || !continuesForSaga(t) {
		return false
	}
	return m.isLeftToSaga(t) || (f.reached.Has(t.Extras.Follows) && m.findSagaCaller(t) != nil)
}

// isRestoredByRetry reports whether cancelling and then retrying t leaves it as it is now. A retry resets
// the attempts and the deadline. In the meantime, another task could take its turn in an ordered queue,
// or among the runs of its schedule.
func (m *Machine) isRestoredByRetry(t *Task) bool {
	isOrdered := m.isOrdered(t.Queue) && followsKeyOrder(t)
	isPartOfOther := t.IsChild() || t.Broadcast() != nil || t.Target() != nil || t.Schedule() != ""
	return t.IsPending() && t.Attempts == 0 && !t.IsWorkflow() && t.TimeLimitAt() == 0 && !isOrdered && !isPartOfOther
}

// finishBatchTask notes that t finishes. It returns the follow-ups of t's batch, if t is its last
// unfinished task.
func (f *Forecast) finishBatchTask(m *Machine, t *Task) []*fsmpb.TaskSpec {
	if t.Extras == nil || t.State.Terminal() {
		return nil
	}
	b := m.batches.states[t.Extras.Batch]
	if b == nil || len(b.rec.followUp) == 0 {
		return nil
	}
	if f.cancelledCountByBatch == nil {
		f.cancelledCountByBatch = make(map[uint64]uint64)
	}
	f.cancelledCountByBatch[b.rec.id]++
	if f.cancelledCountByBatch[b.rec.id] != b.unfinishedCount() {
		return nil
	}
	return b.rec.followUp
}
