package fsm

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// A workflow has been accepted, so a child task without room cannot be rejected as a submit is. It is
// deferred (S35): the call is left out, and nothing of it is stored. To keep their order, so are the later calls of
// its message to the same queue, and those of the attempt's later messages. The caller gets a Deferral, suspends as
// usual, and wakes when there is room (queue_room.go). Its replay then starts the calls that are not open, as it
// would after a crash.

const (
	// deferralDelay is how long a caller with open calls waits before it asks for room. Their end wakes it
	// anyway, and one replay for each place that becomes free would take quadratic time.
	deferralDelay = 5 * Second
	// The backoff that spreads the callers that wait for one rate limit.
	rateBackoffBase, rateBackoffMax = 100 * Millisecond, 30 * Second
)

// currentDeferral returns the deferral of t's present attempt, or nil.
func currentDeferral(t *Task) *fsmpb.Deferral {
	if d := t.Deferral(); d != nil && d.Fence == t.Fence {
		return d.What
	}
	return nil
}

// expireDeferralDelay lets t, a copy, ask for room if its time has come.
func expireDeferralDelay(t *Task, now int64) {
	if d := t.Deferral(); d.GetUntil() != 0 && d.Until <= now {
		t.EditExtras().Deferral = &fsmpb.DeferralRecord{What: d.What, Fence: d.Fence, Tries: d.Tries, FirstFence: d.FirstFence, Since: d.Since}
	}
}

// callsStartPoint returns when t's handler began the new calls of a message. If they are exactly those that were deferred,
// that was earlier: they must not pass for its reaction to a child's failure, which a retry would then keep (S25).
func (m *Machine) callsStartPoint(t *Task, fresh []*fsmpb.Park, leaderDeferral *fsmpb.Deferral) record.StartPoint {
	if d := t.Deferral(); d != nil && d.What.GetCalls() == fsmpb.HashCalls(fresh)+leaderDeferral.GetCalls() {
		return record.StartPoint{Fence: d.FirstFence, At: d.Since}
	}
	return record.StartPoint{Fence: t.Fence, At: m.now}
}

// admitCalls returns the new waits of t, a copy, without the calls that are deferred, and whether its attempt
// has any. leaders is what the leader has left out already, or nil.
func (m *Machine) admitCalls(t *Task, fresh []*fsmpb.Park, leaderDeferral *fsmpb.Deferral, start record.StartPoint) (admitted []*fsmpb.Park, deferred bool) {
	if !m.atLevel(feature.Admission) {
		return fresh, false
	}
	omitted, deferral := m.findDeferredCalls(t, fresh, m.admission.shortage)
	admitted = omitted.removeFrom(fresh)
	if deferral = cmp.Or(deferral, leaderDeferral); deferral == nil || currentDeferral(t) != nil {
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

// AdmissibleWaits returns the waits of an attempt without the calls that have no room now, and why the first has
// none. The leader asks so that it can keep such calls out of the log. It changes nothing.
func (m *Machine) AdmissibleWaits(task, fence uint64, start []*fsmpb.Park, shortage HoldReason) ([]*fsmpb.Park, *fsmpb.Deferral) {
	t := m.tasks.Head(task)
	if t == nil || t.Fence != fence {
		return start, nil
	}
	if _, deferral := m.findDeferredCalls(t, start, shortage); deferral == nil { // saves reading the steps
		return start, nil
	}
	fresh, _ := filterNewWaits(t.Steps(), start)
	omitted, deferral := m.findDeferredCalls(t, fresh, shortage)
	return omitted.removeFrom(start), deferral
}

// callSet has calls by their names and indexes.
type callSet map[StepKey]bool

func (s callSet) removeFrom(waits []*fsmpb.Park) []*fsmpb.Park {
	if len(s) == 0 {
		return waits
	}
	return slices.DeleteFunc(slices.Clone(waits), func(p *fsmpb.Park) bool { return p.GetCall() != nil && s[StepKey{Name: p.Name, Index: p.Index}] })
}

// findDeferredCalls returns the new calls that are deferred, and why the first of them is.
func (m *Machine) findDeferredCalls(caller *Task, fresh []*fsmpb.Park, shortage HoldReason) (omitted callSet, deferral *fsmpb.Deferral) {
	added, open := make(map[string]queueLength), len(caller.Steps().Calls)
	for _, p := range fresh {
		if p.GetCall() == nil {
			continue
		}
		line, size := capacityLine{queueName(p.Call.GetQueue()), caller.Depth() + 1}, m.specBytes(p.Call)
		added[line.queue] = added[line.queue].plus(queueLength{1, size}) // even if it is deferred, so that none overtakes it
		reason := m.childHoldReason(line, added[line.queue], shortage)
		switch {
		case open == 0 && m.mayDeadlockOnCapacity(caller, line.queue):
			reason = NotHeld
		case reason != NotHeld:
		case open >= shortageMaxTasks && shortage != NotHeld: // each call may have a queue of its own
			reason = shortage
		case caller.Deferral() == nil && m.admission.hasWaiters(line): // others have waited longer
			reason = cmp.Or(shortage, HeldByLength)
		}
		if reason == NotHeld && currentDeferral(caller) == nil {
			open++
			continue
		}
		if omitted == nil {
			omitted, deferral = make(callSet), cmp.Or(currentDeferral(caller), &fsmpb.Deferral{Reason: uint32(reason), Queue: line.queue, Bytes: size})
		}
		omitted[StepKey{Name: p.Name, Index: p.Index}] = true
	}
	return omitted, deferral
}

// shouldRerunImmediately reports whether a caller with deferred calls runs again at once. old is the attempt that has suspended,
// with the steps s. The calls that it has cancelled were still counted. And if it went on after a deferral, its
// later calls were not even checked. Either records a step, so this does not repeat forever.
func shouldRerunImmediately(old *Task, s *Steps) bool {
	return len(s.Calls) < len(old.Steps().Calls) ||
		currentDeferral(old) != nil && slices.ContainsFunc(s.Done, func(d Step) bool { return d.Fence == old.Fence && d.Kind != StepValue })
}
