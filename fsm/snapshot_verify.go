package fsm

import (
	"fmt"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// This file checks the consistency of a snapshot's records, which checksums cannot guarantee.

func consistentIf(ok bool) error {
	if !ok {
		return base.ErrInconsistent
	}
	return nil
}

// isTaskConsistent reports whether a task satisfies the invariants that commands rely on.
func (l *snapshotLoader) isTaskConsistent(t *Task) bool {
	ok := t.State != 0 && t.Generation > 0 && t.Timeout > 0 && t.MaxAttempts > 0 && t.Retain >= 0 &&
		t.FinishedAt >= 0 && t.EligibleAt >= 0 && t.ExpiresAt >= 0 &&
		len(t.Ended) <= KeepEnded && len(t.Superseded()) <= KeepSuperseded &&
		t.Failures <= t.MaxAttempts && t.SoloCrashes <= PoisonCrashes && (t.FinishedAt != 0) == t.State.Terminal()
	if x := t.Extras; !x.IsPlain() {
		ok = ok && l.areStepsConsistent(t) && (!x.Waiting || (t.State == Scheduled && (len(x.After) > 0 || x.Called || x.Schedule != ""))) &&
			uint64(x.Depth) < t.ID && x.Deferral.GetUntil() >= 0 && x.TimeLimitAt >= 0 && x.BatchTotal <= MaxStagedTasks && x.BatchFirst <= l.m.lastTaskID+1
	}
	for _, e := range t.Ended {
		ok = ok && e.Fence != 0 && e.Fence <= l.m.lastFence
	}
	switch {
	case t.IsHeldBySession():
		s := l.m.sessions.statesByID[t.Session]
		return ok && s != nil && s.rec.Worker == t.Worker && s.rec.Boot == t.Boot && t.Deadline > 0 &&
			!t.Redeemable && (t.StopCause != CauseNone) == (t.State == Stopping)
	case t.Redeemable:
		if len(t.Ended) == 0 {
			return false
		}
		e := t.Ended[len(t.Ended)-1]
		return ok && t.State == Ready && e.Fence == t.Fence && t.Session == 0 &&
			(e.Cause != CauseExpired || t.HasSteps || (t.Crashes > 0 && (!t.Solo || t.SoloCrashes > 0)))
	default:
		return ok && t.Fence == 0 && t.Session == 0 && (t.Broadcast() != nil || (t.State != Running && t.State != Stopping))
	}
}

// isBroadcastConsistent reports whether a task that takes part in a broadcast is valid. If t is the
// broadcast itself, its state and counters must agree. If t is one of the broadcast's per-worker
// tasks (targets), it must match the broadcast, and is changed to share the broadcast's payload.
// Any other task is valid.
func (l *snapshotLoader) isBroadcastConsistent(t *Task) bool {
	if b := t.Broadcast(); b != nil {
		return t.Target() == nil && t.State != Ready && b.Acked+b.Failed <= b.Targets && b.ActionDone <= b.Targets &&
			(b.Patience > 0 || b.Until == 0) && (b.Until > 0 || (t.State != Running && t.State != Stopping)) && t.Fence == 0 &&
			(!b.HasWork() || t.State == Running || t.State == Stopping || t.State == Succeeded)
	}
	x := t.Target()
	if x == nil {
		return true
	}
	broadcast, _ := l.m.tasks.Get(x.Broadcast)
	if broadcast == nil || broadcast.Broadcast() == nil || broadcast.Queue != t.Queue || x.Until <= 0 || l.m.broadcasts.targetsByBroadcast[x.Broadcast].forWorker(x.Worker) != 0 {
		return false
	}
	t.Payload = broadcast.Payload
	return true
}

// areBroadcastCountersConsistent reports whether the counters of the unfinished broadcast t match
// the states of its per-worker tasks.
func (l *snapshotLoader) areBroadcastCountersConsistent(t *Task) bool {
	var n, acked, failed uint32
	for target := range l.m.Targets(t.ID, 0) {
		n++
		switch target.State {
		case Succeeded:
			acked++
		case Dead, Cancelled:
			failed++
		}
	}
	b := t.Broadcast()
	return b.Targets == n && b.Acked == acked && b.Failed == failed
}

// checkTaskEnums returns ErrNewer if a task record has a state, cause, verb or outcome that this
// binary does not know.
func checkTaskEnums(r *fsmpb.TaskRecord) error {
	newer := r.State > uint32(Cancelled) || r.StopCause > uint32(record.LastCause) || r.Broadcast.GetPursuit() > uint32(ActionRetry)
	newer = newer || r.Defaults > uint32(record.AllDefaults)
	newer = newer || r.Saga > uint32(record.LastSagaState) || r.AfterKill > uint32(Cancelled)
	for _, e := range r.Ended {
		newer = newer || e.Cause > uint32(record.LastCause) || e.Verb > uint32(VerbRelease)
	}
	for _, s := range r.Superseded {
		newer = newer || s.Outcome > uint32(record.LastOutcome)
	}
	if newer {
		return fmt.Errorf("task %d: unknown state, option, cause, verb or outcome: %w", r.Id, ErrNewer)
	}
	return nil
}

// areStepsConsistent reports whether a task's history satisfies the invariants that commands rely
// on.
func (l *snapshotLoader) areStepsConsistent(t *Task) bool {
	s := t.Steps()
	const cancellationSignals = 2 // a caller's cancel signal, and the signal of a saga
	ok := l.m.historyUsage(s).stepCount <= MaxSteps+stepLimitMargin+cancellationSignals && s.WakeAt >= 0 && (s.Parked || s.WakeAt == 0) && (!s.Parked || (t.State == Scheduled && !t.IsBlocked()))
	ok = ok && (!s.Handler.Reserved || s.WakeAt != 0) && s.Handler.Lapses <= maxKeptHandlerBackoffLevel
	ok = ok && (s.Handler.ReplayAt == 0 || (s.Handler.ReplayAt > 0 && s.Parked && !s.Handler.Reserved))
	ok = ok && (!t.IsCompensating() || s.Find(record.CancellationKey) != nil)
	for _, w := range s.Waits {
		ok = ok && w.Until >= 0
	}
	last := t.ID
	for _, w := range s.Calls {
		ok = ok && last < w.Task && w.Task <= l.m.lastTaskID
		last = w.Task
	}
	return ok
}
