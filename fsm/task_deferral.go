package fsm

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// A workflow has already been accepted, so its request to start a child task (a call) cannot be
// rejected like a submit when there is no capacity. The call is deferred instead (S35): it is
// dropped, and nothing about the child is stored. To preserve the order of calls, the later calls
// to the same queue in the same worker message are deferred too. So are the calls in the attempt's
// later messages.
//
// The workflow gets a Deferral, which records the reason. It suspends as usual, and wakes when
// there is capacity (queue_capacity.go). Its replay then starts the missing children, as it would
// after a crash.

const (
	// capacityBackoff applies to a workflow that had capacity to start only some of its child
	// tasks. It is how long the workflow waits before it joins the line of workflows that wait for
	// capacity. The workflow wakes anyway when the started children finish. Without this delay, it
	// would be replayed whenever there is capacity for one more child, which would take quadratic
	// time.
	capacityBackoff = 5 * Second
	// rateBackoffBase and rateBackoffMax configure the backoff of workflows whose child tasks were
	// postponed by a rate limit. The backoff keeps them from all trying again at once.
	rateBackoffBase, rateBackoffMax = 100 * Millisecond, 30 * Second
)

// currentDeferral returns the reason why t's current attempt could not start some of its child
// tasks, or nil if it has started all of them.
func currentDeferral(t *Task) *fsmpb.Deferral {
	if d := t.Deferral(); d != nil && d.Fence == t.Fence {
		return d.What
	}
	return nil
}

// endCapacityBackoffIfDue ends the backoff of a workflow that lacks capacity for its child tasks,
// if the backoff has elapsed. The workflow then joins the line of workflows that wait for capacity.
// t must be a copy of the stored task.
func endCapacityBackoffIfDue(t *Task, now int64) {
	if d := t.Deferral(); d.GetUntil() != 0 && d.Until <= now {
		t.EditExtras().Deferral = &fsmpb.DeferralRecord{What: d.What, Fence: d.Fence, Tries: d.Tries, FirstFence: d.FirstFence, Since: d.Since}
	}
}

// startPointForChildren returns the attempt and the time to record as the start of the child tasks
// in newWaits. Normally these are the current attempt and the current time.
//
// If exactly these children were postponed earlier for lack of capacity, it returns the attempt and
// the time of the workflow's first try to start them. With a later start, they could be mistaken
// for the workflow's reaction to another child's failure. A retry of the workflow would then keep
// that failure instead of retrying the failed child (S25).
func (m *Machine) startPointForChildren(t *Task, newWaits []*fsmpb.Park, leaderDeferral *fsmpb.Deferral) record.StartPoint {
	if d := t.Deferral(); d != nil && d.What.GetCalls() == fsmpb.HashCalls(newWaits)+leaderDeferral.GetCalls() {
		return record.StartPoint{Fence: d.FirstFence, At: d.Since}
	}
	return record.StartPoint{Fence: t.Fence, At: m.now}
}

// admitChildTasks decides which of a workflow's new child tasks can be created now. newWaits lists
// the timers, signals and child tasks that the workflow t asks to wait for. admitted is that list
// without the children that must be postponed for lack of capacity. deferred reports whether t's
// attempt has any postponed children.
//
// The reason for the postponement is recorded in t, which must be a copy of the stored task.
// leaderDeferral describes the children that the leader has already left out of the command, and
// may be nil.
func (m *Machine) admitChildTasks(t *Task, newWaits []*fsmpb.Park, leaderDeferral *fsmpb.Deferral, start record.StartPoint) (admitted []*fsmpb.Park, deferred bool) {
	if !m.atLevel(feature.Admission) {
		return newWaits, false
	}
	omitted, deferral := m.findChildrenWithoutCapacity(t, newWaits, m.admission.scarceResource)
	admitted = omitted.removeFrom(newWaits)
	deferral = cmp.Or(deferral, leaderDeferral)
	if deferral == nil || currentDeferral(t) != nil {
		return admitted, currentDeferral(t) != nil
	}
	if len(omitted) > 0 {
		deferral.Calls = fsmpb.HashCalls(newWaits) - fsmpb.HashCalls(admitted) + leaderDeferral.GetCalls()
	}
	d := &fsmpb.DeferralRecord{What: deferral, Fence: t.Fence, Tries: t.Deferral().GetTries() + 1, FirstFence: start.Fence, Since: start.At}
	if len(t.Steps().Calls)+len(fsmpb.ChildSpecs(admitted)) > 0 {
		d.Until, d.Tries = base.AddTime(m.now, capacityBackoff), 1
	}
	if deferral.Wait > 0 {
		d.Until = base.AddTime(base.AddTime(m.now, deferral.Wait), backoff(t.ID, d.Tries, rateBackoffBase, rateBackoffMax))
	}
	t.EditExtras().Deferral = d
	return admitted, true
}

// AdmissibleWaits filters start, which lists the timers, signals and child tasks that a workflow's
// attempt asks to wait for. It returns the list without the child tasks for which there is
// currently no capacity, and the reason why the first of them was left out. The leader uses it to
// keep those children out of the log. It does not change the state.
func (m *Machine) AdmissibleWaits(task, fence uint64, start []*fsmpb.Park, shortage HoldReason) ([]*fsmpb.Park, *fsmpb.Deferral) {
	t := m.tasks.Head(task)
	if t == nil || t.Fence != fence {
		return start, nil
	}
	// If all requested children fit, there is no need to read the workflow's steps to find out
	// which of them are new.
	if _, deferral := m.findChildrenWithoutCapacity(t, start, shortage); deferral == nil {
		return start, nil
	}
	newWaits, _ := selectUnstartedWaits(t.Steps(), start)
	omitted, deferral := m.findChildrenWithoutCapacity(t, newWaits, shortage)
	return omitted.removeFrom(start), deferral
}

// childRequestSet is a set of a workflow's requests to start child tasks. The key is the name and
// index of the requesting step.
type childRequestSet map[StepKey]bool

func (s childRequestSet) removeFrom(waits []*fsmpb.Park) []*fsmpb.Park {
	if len(s) == 0 {
		return waits
	}
	return slices.DeleteFunc(slices.Clone(waits), func(p *fsmpb.Park) bool { return p.GetCall() != nil && s[StepKey{Name: p.Name, Index: p.Index}] })
}

// findChildrenWithoutCapacity returns those of a workflow's new child tasks that cannot be created now for
// lack of capacity. deferral holds the reason for the first of them.
func (m *Machine) findChildrenWithoutCapacity(caller *Task, newWaits []*fsmpb.Park, shortage HoldReason) (omitted childRequestSet, deferral *fsmpb.Deferral) {
	added, open := make(map[string]queueLength), len(caller.Steps().Calls)
	for _, p := range newWaits {
		if p.GetCall() == nil {
			continue
		}
		line, size := capacityWaitListKey{queueName(p.Call.GetQueue()), caller.Depth() + 1}, m.specBytes(p.Call)
		// Count the child even if it turns out not to fit. The later children of that queue then do
		// not fit either, so that a smaller one cannot overtake it.
		added[line.queue] = added[line.queue].plus(queueLength{1, size})
		reason := m.childHoldReason(line, added[line.queue], shortage)
		switch {
		case open == 0 && m.mayDeadlockOnCapacity(caller, line.queue):
			reason = NotHeld
		case reason != NotHeld:
		// While the leader is low on disk or memory, a workflow's total number of children is
		// limited too. The limit per queue is not enough, because each child may use a different
		// queue.
		case open >= shortageMaxTasks && shortage != NotHeld:
			reason = shortage
		case caller.Deferral() == nil && m.admission.hasWaiters(line): // other callers have waited longer
			reason = cmp.Or(shortage, HeldByLength)
		}
		if reason == NotHeld && currentDeferral(caller) == nil {
			open++
			continue
		}
		if omitted == nil {
			omitted = make(childRequestSet)
			deferral = cmp.Or(currentDeferral(caller), &fsmpb.Deferral{Reason: uint32(reason), Queue: line.queue, Bytes: size})
		}
		omitted[StepKey{Name: p.Name, Index: p.Index}] = true
	}
	return omitted, deferral
}

// shouldRerunWorkflowImmediately reports whether a workflow must run again without waiting for
// capacity, although some of its child tasks were postponed for lack of it. old is the task before
// its attempt suspended, and s is its history afterwards.
//
// The workflow must run again in two cases, in which there may be enough capacity after all:
//   - The attempt has cancelled other children, which still counted against the capacity when it
//     was checked.
//   - The attempt has continued after the first child was postponed. Its later children were then
//     postponed without a check of the capacity.
//
// In both cases the attempt has recorded a step, so the workflow cannot run again forever.
func shouldRerunWorkflowImmediately(old *Task, s *Steps) bool {
	return len(s.Calls) < len(old.Steps().Calls) ||
		(currentDeferral(old) != nil && slices.ContainsFunc(s.Done, func(d Step) bool { return d.Fence == old.Fence && d.Kind != StepValue }))
}
