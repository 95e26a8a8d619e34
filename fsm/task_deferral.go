package fsm

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// A workflow has already been accepted, so a child task for which there is no capacity cannot be
// rejected like a submit. It is deferred instead (S35): the call is omitted, and nothing about it
// is stored. To preserve their order, the later calls of the same message to the same queue are
// deferred too, as are the calls of the attempt's later messages.
//
// The caller gets a Deferral, suspends as usual, and wakes when there is capacity
// (queue_capacity.go). Its replay then starts the calls that are not open, as it would after a
// crash.

const (
	// deferralDelay is how long a caller with open calls waits before it queues for capacity. It
	// wakes anyway when those calls finish, and a replay for each freed place would take quadratic
	// time.
	deferralDelay = 5 * Second
	// rateBackoffBase and rateBackoffMax configure the backoff that spreads out the callers that
	// wait for the same rate limit.
	rateBackoffBase, rateBackoffMax = 100 * Millisecond, 30 * Second
)

// currentDeferral returns the deferral of t's current attempt, or nil.
func currentDeferral(t *Task) *fsmpb.Deferral {
	if d := t.Deferral(); d != nil && d.Fence == t.Fence {
		return d.What
	}
	return nil
}

// expireDeferralDelay lets the draft t queue for capacity if its deferral's delay has passed.
func expireDeferralDelay(t *Task, now int64) {
	if d := t.Deferral(); d.GetUntil() != 0 && d.Until <= now {
		t.EditExtras().Deferral = &fsmpb.DeferralRecord{What: d.What, Fence: d.Fence, Tries: d.Tries, FirstFence: d.FirstFence, Since: d.Since}
	}
}

// callsStartPoint returns the point at which t's handler started the new calls of a message. If
// they are exactly the calls that were deferred, that is the point of the original try. Otherwise
// they could be mistaken for the handler's reaction to a child's failure, and a retry would then
// keep that failure (S25).
func (m *Machine) callsStartPoint(t *Task, fresh []*fsmpb.Park, leaderDeferral *fsmpb.Deferral) record.StartPoint {
	if d := t.Deferral(); d != nil && d.What.GetCalls() == fsmpb.HashCalls(fresh)+leaderDeferral.GetCalls() {
		return record.StartPoint{Fence: d.FirstFence, At: d.Since}
	}
	return record.StartPoint{Fence: t.Fence, At: m.now}
}

// admitCalls returns the new waits of the draft t without the deferred calls, and reports whether
// t's attempt has any deferred calls. It records a new deferral in t. leaderDeferral describes the
// calls that the leader has already omitted, and may be nil.
func (m *Machine) admitCalls(t *Task, fresh []*fsmpb.Park, leaderDeferral *fsmpb.Deferral, start record.StartPoint) (admitted []*fsmpb.Park, deferred bool) {
	if !m.atLevel(feature.Admission) {
		return fresh, false
	}
	omitted, deferral := m.findDeferredCalls(t, fresh, m.admission.shortage)
	admitted = omitted.removeFrom(fresh)
	deferral = cmp.Or(deferral, leaderDeferral)
	if deferral == nil || currentDeferral(t) != nil {
		return admitted, currentDeferral(t) != nil
	}
	if len(omitted) > 0 {
		deferral.Calls = fsmpb.HashCalls(fresh) - fsmpb.HashCalls(admitted) + leaderDeferral.GetCalls()
	}
	d := &fsmpb.DeferralRecord{What: deferral, Fence: t.Fence, Tries: t.Deferral().GetTries() + 1, FirstFence: start.Fence, Since: start.At}
	if len(t.Steps().Calls)+len(fsmpb.ChildSpecs(admitted)) > 0 {
		d.Until, d.Tries = base.AddTime(m.now, deferralDelay), 1
	}
	if deferral.Wait > 0 {
		d.Until = base.AddTime(base.AddTime(m.now, deferral.Wait), backoff(t.ID, d.Tries, rateBackoffBase, rateBackoffMax))
	}
	t.EditExtras().Deferral = d
	return admitted, true
}

// AdmissibleWaits returns the waits of an attempt without the calls for which there is currently no
// capacity, and the deferral of the first such call. The leader uses it to keep those calls out of
// the log. It does not change the state.
func (m *Machine) AdmissibleWaits(task, fence uint64, start []*fsmpb.Park, shortage HoldReason) ([]*fsmpb.Park, *fsmpb.Deferral) {
	t := m.tasks.Head(task)
	if t == nil || t.Fence != fence {
		return start, nil
	}
	if _, deferral := m.findDeferredCalls(t, start, shortage); deferral == nil { // avoids reading the steps
		return start, nil
	}
	fresh, _ := filterNewWaits(t.Steps(), start)
	omitted, deferral := m.findDeferredCalls(t, fresh, shortage)
	return omitted.removeFrom(start), deferral
}

// callSet is a set of calls, keyed by name and index.
type callSet map[StepKey]bool

func (s callSet) removeFrom(waits []*fsmpb.Park) []*fsmpb.Park {
	if len(s) == 0 {
		return waits
	}
	return slices.DeleteFunc(slices.Clone(waits), func(p *fsmpb.Park) bool { return p.GetCall() != nil && s[StepKey{Name: p.Name, Index: p.Index}] })
}

// findDeferredCalls returns the new calls that must be deferred, and the deferral that explains the
// first of them.
func (m *Machine) findDeferredCalls(caller *Task, fresh []*fsmpb.Park, shortage HoldReason) (omitted callSet, deferral *fsmpb.Deferral) {
	added, open := make(map[string]queueLength), len(caller.Steps().Calls)
	for _, p := range fresh {
		if p.GetCall() == nil {
			continue
		}
		line, size := capacityLine{queueName(p.Call.GetQueue()), caller.Depth() + 1}, m.specBytes(p.Call)
		// count even a deferred call, so that no later call overtakes it
		added[line.queue] = added[line.queue].plus(queueLength{1, size})
		reason := m.childHoldReason(line, added[line.queue], shortage)
		switch {
		case open == 0 && m.mayDeadlockOnCapacity(caller, line.queue):
			reason = NotHeld
		case reason != NotHeld:
		case open >= shortageMaxTasks && shortage != NotHeld: // each call may use a different queue
			reason = shortage
		case caller.Deferral() == nil && m.admission.hasWaiters(line): // other callers have waited longer
			reason = cmp.Or(shortage, HeldByLength)
		}
		if reason == NotHeld && currentDeferral(caller) == nil {
			open++
			continue
		}
		if omitted == nil {
			omitted = make(callSet)
			deferral = cmp.Or(currentDeferral(caller), &fsmpb.Deferral{Reason: uint32(reason), Queue: line.queue, Bytes: size})
		}
		omitted[StepKey{Name: p.Name, Index: p.Index}] = true
	}
	return omitted, deferral
}

// shouldRerunImmediately reports whether a caller with deferred calls must run again without
// waiting. old is the task with the attempt that has suspended, and s holds its new steps. There
// are two cases. If the attempt has cancelled calls, those were still counted against the capacity.
// If it continued after a deferral, its later calls were never checked. Both cases record a step,
// so this cannot repeat forever.
func shouldRerunImmediately(old *Task, s *Steps) bool {
	return len(s.Calls) < len(old.Steps().Calls) ||
		(currentDeferral(old) != nil && slices.ContainsFunc(s.Done, func(d Step) bool { return d.Fence == old.Fence && d.Kind != StepValue }))
}
