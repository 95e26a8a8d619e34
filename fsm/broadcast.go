package fsm

import (
	"fmt"

	"github.com/taskraft/taskraft/fsm/internal/base"
)

// A broadcast is a task that every matching worker carries out. It is never assigned itself. When
// its time has come it opens: it is RUNNING without a session, and has one target for each worker
// of its audience. A target is a task of its own, pinned to its worker, with the broadcast's
// options: like any task it has attempts and fences, is retried, cancelled and lost
// (broadcast_target.go). This file decides what the ends of the targets mean for the broadcast.

// hasEnoughAcks reports whether enough targets have acknowledged.
func hasEnoughAcks(b *Broadcast) bool {
	if b.Require > 0 {
		return b.Acked >= b.Require || base.Mutated("B2") && b.Acked+1 == b.Require
	}
	return b.Targets > 0 && b.Acked == b.Targets
}

// acceptsLateJoiners reports whether late joiners may become targets until the deadline.
func acceptsLateJoiners(t *Task) bool {
	b := t.Broadcast()
	return b != nil && b.Late && b.Until != 0 && (t.State == Running || t.State == Succeeded)
}

// selectAudience lists the workers whose sessions have the labels and may have a task, in the order in
// which the sessions opened. Draining processes are left out: they are about to end.
func (m *Machine) selectAudience(selector []Label, t *Task) (workers []string) {
	class := t.Class()
	m.sessions.records.Scan(func(_ uint64, rec *sessionRecord) bool {
		s := m.sessions.states[rec.ID]
		if rec.Ending == CauseNone && !rec.Draining && s.hasLabels(selector) && s.capabilities.Runs(class) && m.broadcastMayReach(t, s) {
			workers = append(workers, rec.Worker)
		}
		return true
	})
	return workers
}

// advanceBroadcasts continues the work on targets within the entry's budget; ticks do the rest.
func (m *Machine) advanceBroadcasts() {
	for m.budget > 0 {
		id, _, ok := m.broadcasts.active.Min()
		if !ok {
			return
		}
		m.advanceBroadcast(id)
	}
}

// advanceBroadcast creates targets for the audience, or continues the action on all targets.
func (m *Machine) advanceBroadcast(id uint64) {
	old, _ := m.tasks.Get(id)
	q, b := m.queueStates[old.Queue], old.Broadcast()
	if n := min(len(b.Audience), m.budget); n > 0 {
		t := *old
		next := t.EditBroadcast()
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
	targets, position := m.broadcasts.targets[id].ids, b.ActionDone
	for ; int(position) < len(targets) && m.budget > 0; position++ {
		switch t, _ := m.tasks.Get(targets[position]); {
		case b.Action == ActionCancel && !t.State.Terminal() && !t.Cancelling():
			m.cancelTask(q, t, old.Reason)
		case b.Action == ActionRetry && (t.State == Dead || t.State == Cancelled):
			m.retryTask(q, t, retryOptions{})
		case b.Action == ActionRetry && t.State != Succeeded:
			m.extendTargetDeadline(q, t, b.Until)
		}
		if _, active := m.broadcasts.active.Get(id); !active {
			return // with this target the broadcast has ended: its record may be gone
		}
	}
	m.saveActionProgress(q, id, position, int(position) == len(targets))
}

// saveActionProgress stores how far an action is. This may end the broadcast.
func (m *Machine) saveActionProgress(q *queueState, id uint64, position uint32, done bool) {
	old, _ := m.tasks.Get(id)
	t := *old
	b := t.EditBroadcast()
	if b.ActionDone = position; done {
		b.Action, b.ActionDone = ActionNone, 0
	}
	m.decideBroadcast(q, old, &t)
}

// onTargetFinished counts the end of a target.
func (m *Machine) onTargetFinished(q *queueState, target *Task) {
	old, _ := m.tasks.Get(target.Extras.Target.Broadcast)
	t := *old
	if b := t.EditBroadcast(); target.State == Succeeded {
		b.Acked++
	} else {
		b.Failed++
	}
	m.decideBroadcast(q, old, &t)
}

// decideBroadcast ends the broadcast if its targets decide it: SUCCEEDED as soon as enough have
// acknowledged; DEAD only when all have ended without that, since a failed target may be retried
// until then.
func (m *Machine) decideBroadcast(q *queueState, old, t *Task) {
	m.put(q, old, t)
	switch b := t.Broadcast(); {
	case t.State == Stopping && b.Open() == 0:
		m.finishBroadcast(q, t, Cancelled, CauseCancelled, t.Reason)
	case t.State != Running:
		m.retention.indexQueue(q)
	case hasEnoughAcks(b) && (b.Require > 0 || b.HasAllTargets()):
		m.finishBroadcast(q, t, Succeeded, CauseCompleted, "")
	case b.HasAllTargets() && b.Open() == 0:
		m.finishBroadcast(q, t, Dead, CauseFailed, ReasonUnacked)
	}
}

// onBroadcastDeadline ends a broadcast at its deadline, which its targets share.
func (m *Machine) onBroadcastDeadline(q *queueState, t *Task) {
	switch b := t.Broadcast(); {
	case hasEnoughAcks(b) && len(b.Audience) == 0:
		m.finishBroadcast(q, t, Succeeded, CauseCompleted, "")
	case b.Targets == 0:
		m.finishBroadcast(q, t, Dead, CauseTimedOut, ReasonNoTargets)
	default:
		m.finishBroadcast(q, t, Dead, CauseTimedOut, ReasonDeadline)
	}
}

// finishBroadcast ends the broadcast's generation; its targets may go on until the deadline.
func (m *Machine) finishBroadcast(q *queueState, old *Task, s State, cause Cause, reason string) {
	t := *old
	b := t.EditBroadcast()
	t.ClearAttempt()
	if s == Dead {
		t.EditResultFields().Error = deadBroadcastError(b, reason)
	}
	if s != Succeeded { // else the rest of the audience still gets its targets
		b.Audience, b.Action, b.ActionDone = nil, ActionNone, 0
	}
	m.finishTask(q, old, &t, s, cause, reason)
}

// deadBroadcastError is the error of a broadcast that is DEAD.
func deadBroadcastError(b *Broadcast, reason string) string {
	switch reason {
	case ReasonNoTargets:
		return "no worker matched"
	case ReasonTooFew:
		return fmt.Sprintf("%d workers matched, %d must acknowledge", b.Targets+uint32(len(b.Audience)), b.Require)
	}
	return fmt.Sprintf("%d of %d workers acknowledged, %d failed", b.Acked, b.Targets, b.Failed)
}
