package fsm

import (
	"fmt"

	"github.com/taskraft/taskraft/fsm/internal/base"
)

// A broadcast is a task that every matching worker runs. The broadcast itself is never assigned to
// a worker. When it is due, it opens, which means that it becomes RUNNING without a session. The
// workers that match at that moment are its audience.
//
// The broadcast creates one task for each worker in its audience. Such a task is called a target.
// It is bound to its worker and has the broadcast's options. Like any task, it has attempts and
// fencing tokens, and can be retried, cancelled or lost (broadcast_target.go).
//
// This file derives the outcome of the broadcast from the outcomes of its targets.

// hasEnoughAcks reports whether the required number of targets has acknowledged, which by default
// is all of them.
func hasEnoughAcks(b *Broadcast) bool {
	if b.Require > 0 {
		return b.Acked >= b.Require || (base.Mutated("B2") && b.Acked+1 == b.Require)
	}
	return b.Targets > 0 && b.Acked == b.Targets
}

// acceptsLateJoiners reports whether t is a broadcast that, until its deadline, adds targets for
// workers that connect after it has opened.
func acceptsLateJoiners(t *Task) bool {
	b := t.Broadcast()
	return b != nil && b.Late && b.Until != 0 && (t.State == Running || t.State == Succeeded)
}

// selectAudience returns the workers whose sessions match the selector and may run t, in the order
// in which the sessions opened. It skips draining workers, because their processes are about to
// exit.
func (m *Machine) selectAudience(selector []Label, t *Task) (workers []string) {
	class := t.Class()
	m.sessions.records.Scan(func(_ uint64, rec *sessionRecord) bool {
		s := m.sessions.statesByID[rec.ID]
		if rec.Ending == CauseNone && !rec.Draining && s.hasLabels(selector) && s.capabilities.Runs(class) && m.broadcastMayReach(t, s) {
			workers = append(workers, rec.Worker)
		}
		return true
	})
	return workers
}

// advanceBroadcasts continues to create and update targets within the entry's budget. Later ticks
// do the rest.
func (m *Machine) advanceBroadcasts() {
	for m.workBudget > 0 {
		id, _, ok := m.broadcasts.broadcastsWithWork.Min()
		if !ok {
			return
		}
		m.advanceBroadcast(id)
	}
}

// advanceBroadcast creates targets for the remaining audience of a broadcast. If there is none, it
// continues the pending action (cancel or retry) on the targets.
func (m *Machine) advanceBroadcast(id uint64) {
	old, _ := m.tasks.Get(id)
	q, b := m.queueStates[old.Queue], old.Broadcast()
	if n := min(len(b.Audience), m.workBudget); n > 0 {
		t := *old
		next := t.EditBroadcast()
		next.Targets += uint32(n)
		next.Audience = b.Audience[n:]
		if len(next.Audience) == 0 {
			next.Audience = nil
		}
		m.put(q, old, &t)
		for _, worker := range b.Audience[:n] {
			m.addTarget(q, &t, worker)
		}
		return
	}
	targets, position := m.broadcasts.targetsByBroadcast[id].taskIDs, b.ActionDone
	for ; int(position) < len(targets) && m.workBudget > 0; position++ {
		switch t, _ := m.tasks.Get(targets[position]); {
		case b.Action == ActionCancel && !t.State.Terminal() && !t.Cancelling():
			m.cancelTask(q, t, old.Reason)
		case b.Action == ActionRetry && (t.State == Dead || t.State == Cancelled):
			m.retryTask(q, t, retryOptions{})
		case b.Action == ActionRetry && t.State != Succeeded:
			m.extendTargetDeadline(q, t, b.Until)
		}
		if _, active := m.broadcasts.broadcastsWithWork.Get(id); !active {
			// Changing this per-worker task has finished the broadcast. Stop here, because
			// retention may already have removed the broadcast's record.
			return
		}
	}
	m.saveActionProgress(q, id, position, int(position) == len(targets))
}

// saveActionProgress records how far the cancellation or retry of a broadcast has got. position is
// the number of the broadcast's per-worker tasks that have been processed. If done is set, the
// operation is cleared instead. Either change may finish the broadcast.
func (m *Machine) saveActionProgress(q *queueState, id uint64, position uint32, done bool) {
	old, _ := m.tasks.Get(id)
	t := *old
	b := t.EditBroadcast()
	b.ActionDone = position
	if done {
		b.Action, b.ActionDone = ActionNone, 0
	}
	m.decideBroadcast(q, old, &t)
}

// onTargetFinished counts a finished target in its broadcast, which may finish the broadcast.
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

// decideBroadcast stores the updated broadcast t, and finishes it if its per-worker tasks determine
// the outcome. The broadcast becomes SUCCEEDED as soon as enough of those tasks have succeeded. If
// too few succeed, it becomes DEAD only after all of them have finished, because a failed task may
// be retried until then.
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

// onBroadcastDeadline finishes a broadcast at its deadline, which is also the deadline of its
// targets.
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

// finishBroadcast finishes the broadcast's current generation in state s. Its targets may continue
// until the deadline.
func (m *Machine) finishBroadcast(q *queueState, old *Task, s State, cause Cause, reason string) {
	t := *old
	b := t.EditBroadcast()
	t.ClearAttempt()
	if s == Dead {
		t.EditResultFields().Error = deadBroadcastError(b, reason)
	}
	// Some matching workers may still lack their tasks. A broadcast that has succeeded continues to
	// create those tasks, but any other finished broadcast stops.
	if s != Succeeded {
		b.Audience = nil
		b.Action = ActionNone
		b.ActionDone = 0
	}
	m.finishTask(q, old, &t, s, cause, reason)
}

// deadBroadcastError returns the error text of a DEAD broadcast.
func deadBroadcastError(b *Broadcast, reason string) string {
	switch reason {
	case ReasonNoTargets:
		return "no worker matched"
	case ReasonTooFew:
		return fmt.Sprintf("%d workers matched, %d must acknowledge", b.Targets+uint32(len(b.Audience)), b.Require)
	}
	return fmt.Sprintf("%d of %d workers acknowledged, %d failed", b.Acked, b.Targets, b.Failed)
}
