package fsm

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// A submit may replace the waiting task that holds its unique key, so that a burst of submits runs
// once, with the spec of the last submit. The task keeps its id, its dependents, its parents, its
// signals, its schedule and its creator.
//
// From feature level 4 on, the spec of the last submit also prevails over a task that has already
// started (S28). Such a task cannot take a new payload, so the submit creates a new task. The
// earlier tasks with the key that could still run are called older versions, and are marked as
// replaced. The effect depends on the older version:
//   - If it is running, or is an unfinished workflow, the new task waits for it. Unless it is a
//     workflow, it gets no further attempt after a failure.
//   - Otherwise, if it waits for an attempt, it is cancelled.
//   - If it is Dead or Cancelled, it can no longer be retried.

// mayReplace reports whether a spec can replace a waiting task. A spec with parents cannot, because
// its parents could be waiting for that very task.
func mayReplace(spec *fsmpb.TaskSpec) bool {
	return spec.GetReplace() && len(spec.GetAfter())+len(spec.GetAfterItems()) == 0 && spec.GetBroadcast() == nil
}

// isReplaceable reports whether a later submit may replace t, which must have a unique key. A task
// of a batch cannot be replaced, because a batch keeps the tasks that it was submitted with. A
// broadcast cannot be replaced, because the contents that its workers receive must not change.
func isReplaceable(t *Task) bool { return t.Broadcast() == nil && t.Extras.Batch == 0 }

// neverStarted reports whether t is waiting, and has not started in any generation.
func neverStarted(t *Task) bool { return t.IsPending() && t.Attempts == 0 && len(t.Ended) == 0 }

// mustFinish reports whether t has to run to its end even if a newer submit with its unique key
// replaces it. That is true for a running task and for an unfinished workflow, because cancelling
// them would leave their work half done.
func mustFinish(t *Task) bool { return t.IsHeldBySession() || (t.IsWorkflow() && t.Unfinished()) }

// isFormerHolder reports whether t was submitted with a unique key that it no longer holds, and
// could still run or be retried.
func isFormerHolder(t *Task) bool {
	return t.Extras != nil && t.Extras.UniqueKey != "" && t.State != 0 && t.State != Succeeded && heldUniqueKey(t) == "" &&
		(t.Unfinished() || !t.IsReplaced())
}

// isOlderVersion reports whether t is a former holder of a unique key that a submit can replace.
func isOlderVersion(t *Task) bool { return isFormerHolder(t) && isReplaceable(t) }

// olderVersionsOf returns the earlier tasks that a spec replaces, in id order. These have released
// the spec's unique key, but could still run or be retried. It omits those that the command's
// caller may not cancel.
func (m *Machine) olderVersionsOf(spec *fsmpb.TaskSpec) (older []*Task) {
	if !m.atLevel(feature.LastVersionWins) || !mayReplace(spec) {
		return nil
	}
	for head := range m.formerHoldersOf(m.uniqueKeyOfSpec(spec)) {
		if t, _ := m.tasks.Get(head.ID); isReplaceable(t) && m.callerMayOperate(t) {
			older = append(older, t)
		}
	}
	slices.Reverse(older)
	return older
}

// holderToReplace returns the task that holds a spec's unique key if the spec replaces that task,
// and otherwise nil.
func (m *Machine) holderToReplace(spec *fsmpb.TaskSpec) *Task {
	if !mayReplace(spec) {
		return nil
	}
	t, ok := m.tasks.Get(m.TaskOfUniqueKey(m.uniqueKeyOfSpec(spec)))
	if !ok || !isReplaceable(t) || (!m.atLevel(feature.LastVersionWins) && !neverStarted(t)) {
		return nil
	}
	return t
}

// applyBulkCancelsBeforeReplace cancels each task that one of the specs would replace, if a bulk
// cancellation in progress is going to cancel that task anyway. Otherwise the task would be updated
// with the new spec first. The bulk cancellation would then cancel work that was submitted after it
// had started (S14).
func (m *Machine) applyBulkCancelsBeforeReplace(specs []*fsmpb.TaskSpec) {
	if len(m.sweeps.unfinishedIDs) == 0 {
		return
	}
	for _, spec := range specs {
		for _, t := range append(m.olderVersionsOf(spec), m.holderToReplace(spec)) {
			switch {
			case t == nil || !t.IsPending() || m.sweeps.pendingCancellation(t.ID) == 0:
			case t.HasExpired(m.now) && !m.queueStates[t.Queue].areTimersPaused(t):
				m.expireTask(m.queueStates[t.Queue], t)
			default:
				m.applyPendingCancellation(m.queueStates[t.Queue], t)
			}
		}
	}
}

// debounce submits a spec that replaces the earlier tasks with its unique key. It returns Replaced
// and the id of the task that it updated in place, or Accepted and the id of a new task. It returns
// OutcomeNone if the spec must be handled as an ordinary submit.
func (m *Machine) debounce(spec *fsmpb.TaskSpec, from *taskOrigin) (Outcome, uint64) {
	holder := m.holderToReplace(spec)
	if holder == nil && (!m.atLevel(feature.LastVersionWins) || !mayReplace(spec) || m.TaskOfUniqueKey(m.uniqueKeyOfSpec(spec)) != 0) {
		return OutcomeNone, 0
	}
	older := m.olderVersionsOf(spec)
	if holder != nil && neverStarted(holder) && !hasLeftKeyQueue(holder) && waitsForOlderVersions(holder, older) {
		m.keepReplacedVersion(holder)
		m.replaceWaitingTask(holder, spec, from)
		m.markReplaced(older, holder.ID)
		m.cancelReplaced(older)
		return Replaced, holder.ID
	}
	if holder != nil {
		older = append(older, holder)
	}
	m.markReplaced(older, m.lastTaskID+1)
	for _, t := range older {
		if mustFinish(t) {
			spec = proto.CloneOf(spec) // the command must stay as it is in the log
			spec.After, spec.AfterRun = append(spec.After, t.ID), true
		}
	}
	id := m.createTask(spec, from)
	m.cancelReplaced(older)
	return Accepted, id
}

// hasLeftKeyQueue reports whether t has moved away from the queue of its unique key. A submit to that
// queue does not update t in place, because its caller may have no role in t's queue.
func hasLeftKeyQueue(t *Task) bool { return t.Extras.KeyQueue != "" }

// waitsForOlderVersions reports whether t already depends on each task in older that has to run to
// its end (see mustFinish). older holds the earlier tasks with t's unique key.
func waitsForOlderVersions(t *Task, older []*Task) bool {
	return !slices.ContainsFunc(older, func(o *Task) bool {
		return mustFinish(o) && !(t.IsBlocked() && slices.Contains(t.Extras.After, Parent{Task: o.ID, Generation: o.Generation}))
	})
}

// followsOlderVersion reports whether t depends on an unfinished, replaced task with the same
// unique key. Even a retry with AtOnce must not overtake that task.
func (m *Machine) followsOlderVersion(t *Task) bool {
	return t.Extras != nil && t.Extras.UniqueKey != "" && slices.ContainsFunc(t.Extras.After, func(p Parent) bool {
		o, ok := m.tasks.Get(p.Task)
		return ok && o.Unfinished() && o.IsReplaced() && o.Extras.UniqueKey == t.Extras.UniqueKey
	})
}

// markReplaced records in each older version the id of the task that has replaced it.
func (m *Machine) markReplaced(older []*Task, by uint64) {
	for _, old := range older {
		if !old.IsReplaced() {
			q, t := m.queueStates[old.Queue], *old
			// This Dead task blocks the later tasks with its concurrency key, but only until it is
			// replaced. Announce here that those tasks can start, because there may be no other
			// event that does.
			if m.blocksKey(old) {
				m.emit(Event{Kind: QueueOpened, Name: old.Queue})
			}
			t.EditExtras().ReplacedBy = by
			m.put(q, old, &t)
			m.retention.indexQueue(q)
		}
	}
}

// cancelReplaced cancels the replaced tasks in older, except those that have finished or have to
// run to their end (see mustFinish).
func (m *Machine) cancelReplaced(older []*Task) {
	for _, old := range older {
		if old.Unfinished() && !mustFinish(old) {
			t, _ := m.tasks.Get(old.ID)
			m.cancelTask(m.queueStates[t.Queue], t, ReasonReplaced)
		}
	}
}

// replaceWaitingTask updates the waiting task old in place from a spec. The request id of the
// previous submit keeps referring to the task. That id can expire from now on, as if the task had
// finished.
func (m *Machine) replaceWaitingTask(old *Task, spec *fsmpb.TaskSpec, from *taskOrigin) {
	q := m.queueStates[old.Queue]
	// Only the schedule is copied from old's origin. old cannot be a follow-up of another task,
	// because follow-ups have neither unique keys nor schedules.
	t := m.buildTask(old.ID, spec, q, &taskOrigin{schedule: old.Extras.Schedule, fireTime: cmp.Or(from.fireTime, old.Extras.FireTime)})
	t.Options = q.internOptions(m.resolveOptions(spec, q.rec, old.Maker))
	t.Generation, t.SubmittedAt = old.Generation, old.SubmittedAt
	x := t.Extras
	x.After = old.Extras.After
	x.AfterRun = old.Extras.AfterRun
	x.Waiting = old.Extras.Waiting
	x.Steps = old.Extras.Steps
	x.ReadsInputs = old.Extras.ReadsInputs
	// A schedule's run that never starts must still miss its deadline, which may be its only alert.
	if from.fireTime != 0 && x.TimeLimit == old.Extras.TimeLimit {
		x.TimeLimitAt = old.Extras.TimeLimitAt
	}
	t.EligibleAt = capStartTime(t.EligibleAt, old.SubmittedAt, spec)
	if t.EligibleAt <= m.now {
		t.EligibleAt = min(old.EligibleAt, m.now) // a task that waits for a worker keeps its position in the queue
	}
	m.allowRequestExpiry(old)
	m.registerRequestID(t.ID, t.Queue, spec, m.callerToken(), from)
	m.admitReplacement(old, t)
}

// capStartTime returns the start time, limited to submitted + spec.AtLatest if the spec sets that
// duration. submitted is the time of the task's first submit, so replacements cannot postpone the
// task beyond the limit.
func capStartTime(start, submitted int64, spec *fsmpb.TaskSpec) int64 {
	if spec.GetAtLatest() <= 0 {
		return start
	}
	return min(start, base.AddTime(submitted, spec.GetAtLatest()))
}
