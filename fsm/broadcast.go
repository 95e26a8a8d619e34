package fsm

import (
	"fmt"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// A broadcast is a task that every matching worker carries out. It is never assigned itself. When
// its time has come it opens: it is RUNNING without a session, and has one target for each worker
// of its audience. A target is a task of its own, pinned to its worker, with the broadcast's
// options: like any task it has attempts and fences, is retried, cancelled and lost
// (broadcast_target.go). This file decides what the ends of the targets mean for the broadcast.

// Broadcast is the part of a task that makes it a broadcast.
type Broadcast struct {
	Selector []Label // a session must have all of them; none: every session matches
	Require  uint32  // acknowledgements that make it SUCCEEDED; 0: from all targets
	Patience int64   // from its opening to the deadline
	Late     bool    // workers that join before the deadline become targets, too

	Until      int64         // the deadline; 0: not opened yet
	Targets    uint32        // created so far
	Acked      uint32        // of these, SUCCEEDED
	Failed     uint32        // of these, DEAD or CANCELLED
	Audience   []string      // workers that are to get a target and have none yet
	Action     TargetsAction // what ticks do to all targets,
	ActionDone uint32        // and to how many of them they have done it
}

// broadcastOf returns the broadcast that a spec describes, nil for nil.
func broadcastOf(spec *fsmpb.BroadcastSpec) *Broadcast {
	if spec == nil {
		return nil
	}
	b := &Broadcast{Require: spec.GetRequire(), Patience: spec.GetPatience(), Late: spec.GetLate()}
	b.Selector = labelsOf(spec.GetSelector())
	return b
}

// spec is the inverse of broadcastOf.
func (b *Broadcast) spec() *fsmpb.BroadcastSpec {
	spec := &fsmpb.BroadcastSpec{Require: b.Require, Patience: b.Patience, Late: b.Late}
	for _, label := range b.Selector {
		spec.Selector = append(spec.Selector, &fsmpb.Label{Key: label.Key, Value: label.Value})
	}
	return spec
}

// record returns b as a snapshot stores it.
func (b *Broadcast) record() *fsmpb.BroadcastRecord {
	return &fsmpb.BroadcastRecord{
		Spec: b.spec(), Until: b.Until, Targets: b.Targets, Acked: b.Acked, Failed: b.Failed,
		Audience: b.Audience, Pursuit: uint32(b.Action), Pursued: b.ActionDone,
	}
}

// broadcastIn is the inverse of record.
func broadcastIn(r *fsmpb.BroadcastRecord) *Broadcast {
	if r == nil {
		return nil
	}
	b := broadcastOf(r.Spec)
	if b == nil {
		b = new(Broadcast) // no table writes this: the checks refuse it later
	}
	b.Until, b.Targets, b.Acked, b.Failed = r.Until, r.Targets, r.Acked, r.Failed
	b.Audience, b.Action, b.ActionDone = r.Audience, TargetsAction(r.Pursuit), r.Pursued
	return b
}

// TargetsAction is a change of all targets of a broadcast. With many targets it takes several
// entries.
type TargetsAction uint8

// The actions. Their numbers are in snapshots: append, never reuse.
const (
	ActionNone   TargetsAction = iota
	ActionCancel               // cancel those that have not ended
	ActionRetry                // retry those that ended without success; all get the new deadline
)

// Open returns how many targets have not ended.
func (b *Broadcast) Open() uint32 { return b.Targets - b.Acked - b.Failed }

// complete reports whether no more targets can be added.
func (b *Broadcast) complete() bool {
	return !b.Late && len(b.Audience) == 0 && b.Action == ActionNone
}

// met reports whether enough targets have acknowledged.
func (b *Broadcast) met() bool {
	if b.Require > 0 {
		return b.Acked >= b.Require || base.Mutated("B2") && b.Acked+1 == b.Require
	}
	return b.Targets > 0 && b.Acked == b.Targets
}

// hasWork reports whether ticks have to add or change targets.
func (b *Broadcast) hasWork() bool { return len(b.Audience) > 0 || b.Action != ActionNone }

// joinable reports whether late joiners may become targets until the deadline.
func (t *Task) joinable() bool {
	b := t.broadcast()
	return b != nil && b.Late && b.Until != 0 && (t.State == Running || t.State == Succeeded)
}

// broadcast returns the broadcast part of t, nil for other tasks.
func (t *Task) broadcast() *Broadcast {
	if t.Extras == nil {
		return nil
	}
	return t.Extras.Broadcast
}

// editBroadcast gives t, a copy, a broadcast part of its own to change.
func (t *Task) editBroadcast() *Broadcast {
	b := *t.Extras.Broadcast
	t.editExtras().Broadcast = &b
	return &b
}

// audience lists the workers whose sessions have the labels and may have a task, in the order in
// which the sessions opened. Draining processes are left out: they are about to end.
func (m *Machine) audience(selector []Label, t *Task) (workers []string) {
	class := t.class()
	m.sessions.Scan(func(_ uint64, rec *sessionRecord) bool {
		s := m.sessionStates[rec.ID]
		if rec.Ending == CauseNone && !rec.Draining && s.hasLabels(selector) && s.ability.Runs(class) && m.reaches(t, s) {
			workers = append(workers, rec.Worker)
		}
		return true
	})
	return workers
}

// advanceBroadcasts continues the work on targets within the entry's budget; ticks do the rest.
func (m *Machine) advanceBroadcasts() {
	for m.budget > 0 {
		id, _, ok := m.activeBroadcasts.Min()
		if !ok {
			return
		}
		m.advanceBroadcast(id)
	}
}

// advanceBroadcast creates targets for the audience, or continues the action on all targets.
func (m *Machine) advanceBroadcast(id uint64) {
	old, _ := m.tasks.Get(id)
	q, b := m.queueStates[old.Queue], old.broadcast()
	if n := min(len(b.Audience), m.budget); n > 0 {
		t := *old
		next := t.editBroadcast()
		next.Targets += uint32(n)
		if next.Audience = b.Audience[n:]; len(next.Audience) == 0 {
			next.Audience = nil
		}
		m.put(q, old, &t)
		for _, worker := range b.Audience[:n] {
			m.addTarget(q, &t, worker)
		}
		return
	}
	targets, at := m.targetLists[id].ids, b.ActionDone
	for ; int(at) < len(targets) && m.budget > 0; at++ {
		switch t, _ := m.tasks.Get(targets[at]); {
		case b.Action == ActionCancel && !t.State.Terminal() && !t.cancelling():
			m.cancelTask(q, t, old.Reason)
		case b.Action == ActionRetry && (t.State == Dead || t.State == Cancelled):
			m.retryTask(q, t, retrying{})
		case b.Action == ActionRetry && t.State != Succeeded:
			m.extendDeadline(q, t, b.Until)
		}
		if _, goes := m.activeBroadcasts.Get(id); !goes {
			return // with this target the broadcast has ended: its record may be gone
		}
	}
	m.recordProgress(q, id, at, int(at) == len(targets))
}

// recordProgress stores how far an action is. This may end the broadcast.
func (m *Machine) recordProgress(q *queueState, id uint64, at uint32, done bool) {
	old, _ := m.tasks.Get(id)
	t := *old
	b := t.editBroadcast()
	if b.ActionDone = at; done {
		b.Action, b.ActionDone = ActionNone, 0
	}
	m.decide(q, old, &t)
}

// targetEnded counts the end of a target.
func (m *Machine) targetEnded(q *queueState, target *Task) {
	old, _ := m.tasks.Get(target.Extras.Target.Broadcast)
	t := *old
	if b := t.editBroadcast(); target.State == Succeeded {
		b.Acked++
	} else {
		b.Failed++
	}
	m.decide(q, old, &t)
}

// decide ends the broadcast if its targets decide it: SUCCEEDED as soon as enough have
// acknowledged; DEAD only when all have ended without that, since a failed target may be retried
// until then.
func (m *Machine) decide(q *queueState, old, t *Task) {
	m.put(q, old, t)
	switch b := t.broadcast(); {
	case t.State == Stopping && b.Open() == 0:
		m.endBroadcast(q, t, Cancelled, CauseCancelled, t.Reason)
	case t.State != Running:
		m.setTrimDue(q)
	case b.met() && (b.Require > 0 || b.complete()):
		m.endBroadcast(q, t, Succeeded, CauseCompleted, "")
	case b.complete() && b.Open() == 0:
		m.endBroadcast(q, t, Dead, CauseFailed, ReasonUnacked)
	}
}

// broadcastDeadline ends a broadcast at its deadline, which its targets share.
func (m *Machine) broadcastDeadline(q *queueState, t *Task) {
	switch b := t.broadcast(); {
	case b.met() && len(b.Audience) == 0:
		m.endBroadcast(q, t, Succeeded, CauseCompleted, "")
	case b.Targets == 0:
		m.endBroadcast(q, t, Dead, CauseTimedOut, ReasonNoTargets)
	default:
		m.endBroadcast(q, t, Dead, CauseTimedOut, ReasonDeadline)
	}
}

// endBroadcast ends the broadcast's generation; its targets may go on until the deadline.
func (m *Machine) endBroadcast(q *queueState, old *Task, s State, cause Cause, reason string) {
	t := *old
	b := t.editBroadcast()
	t.clearAttempt()
	if s == Dead {
		t.editResultFields().Error = b.deadError(reason)
	}
	if s != Succeeded { // else the rest of the audience still gets its targets
		b.Audience, b.Action, b.ActionDone = nil, ActionNone, 0
	}
	m.finish(q, old, &t, s, cause, reason)
}

// deadError is the error of a broadcast that is DEAD.
func (b *Broadcast) deadError(reason string) string {
	switch reason {
	case ReasonNoTargets:
		return "no worker matched"
	case ReasonTooFew:
		return fmt.Sprintf("%d workers matched, %d must acknowledge", b.Targets+uint32(len(b.Audience)), b.Require)
	}
	return fmt.Sprintf("%d of %d workers acknowledged, %d failed", b.Acked, b.Targets, b.Failed)
}
