package fsm

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// A submit may replace the waiting task of its unique key, so that a burst of submits runs once, with
// what the last one said. The task keeps its id and what others have made of it: who waits for it,
// what it waits for, its signals, its schedule and its maker.
//
// From level 4 on the last version wins (S28). A task that has started cannot take a new payload, so the
// submit creates a task, and marks all older ones of the key that could still run:
//
//	waits for an attempt      it is cancelled
//	runs, or is a workflow    the new task waits for it; any but a workflow gets no attempt after a failure
//	is Dead or Cancelled      it cannot be retried

// mayReplace reports whether a spec can take the place of a waiting task. One with parents cannot:
// they could wait for that very task.
func mayReplace(spec *fsmpb.TaskSpec) bool {
	return spec.GetReplace() && len(spec.GetAfter())+len(spec.GetAfterItems()) == 0 && spec.GetBroadcast() == nil
}

// isReplaceable reports whether a later submit may take the place of t, which has a unique key. A task of a
// batch stays what its batch was submitted with, and a broadcast what its audience gets.
func isReplaceable(t *Task) bool { return t.Broadcast() == nil && t.Extras.Batch == 0 }

// neverStarted reports whether t waits, and has started in no generation.
func neverStarted(t *Task) bool { return t.IsPending() && t.Attempts == 0 && len(t.Ended) == 0 }

// mustFinish reports whether a newer version lets t go on: cancelling it would leave its work half done.
func mustFinish(t *Task) bool { return t.IsHeldBySession() || t.IsWorkflow() && t.Unfinished() }

// isOlderVersion reports whether t has released its unique key, and could still run or be retried.
func isOlderVersion(t *Task) bool {
	return t.Extras != nil && t.Extras.UniqueKey != "" && t.State != 0 && t.State != Succeeded && heldUniqueKey(t) == "" &&
		isReplaceable(t) && (t.Unfinished() || !t.IsReplaced())
}

// olderVersionsOf returns the older versions that a spec replaces, by id. Those that the caller may not
// cancel are none of its business.
func (m *Machine) olderVersionsOf(spec *fsmpb.TaskSpec) (older []*Task) {
	if !m.atLevel(feature.LastVersionWins) || !mayReplace(spec) {
		return nil
	}
	for id := range m.uniqueKeys.olderVersions[spec.GetUniqueKey()].From(0) {
		if t, _ := m.tasks.Get(id); m.callerMayOperate(t) {
			older = append(older, t)
		}
	}
	return older
}

// holderToReplace returns the holder of a spec's unique key, if the spec replaces it; else nil.
func (m *Machine) holderToReplace(spec *fsmpb.TaskSpec) *Task {
	if !mayReplace(spec) {
		return nil
	}
	t, ok := m.tasks.Get(m.TaskOfUniqueKey(spec.GetUniqueKey()))
	if !ok || !isReplaceable(t) || !m.atLevel(feature.LastVersionWins) && !neverStarted(t) {
		return nil
	}
	return t
}

// cancelSweptVersions cancels at once the tasks that specs would replace and that a sweep is still to cancel:
// what is submitted after a sweep is no part of it (S14).
func (m *Machine) cancelSweptVersions(specs []*fsmpb.TaskSpec) {
	if len(m.sweeps.active) == 0 {
		return
	}
	for _, spec := range specs {
		for _, t := range append(m.olderVersionsOf(spec), m.holderToReplace(spec)) {
			switch {
			case t == nil || !t.IsPending() || m.sweeps.pendingCancellation(t.ID) == 0:
			case t.HasExpired(m.now):
				m.expireTask(m.queueStates[t.Queue], t)
			default:
				m.cancelIfMarked(m.queueStates[t.Queue], t)
			}
		}
	}
}

// debounce makes a spec the last version of its unique key: Replaced, with the task that has become it,
// or Accepted, with a new one. OutcomeNone means that the spec is an ordinary submit.
func (m *Machine) debounce(spec *fsmpb.TaskSpec, from *taskOrigin) (Outcome, uint64) {
	holder := m.holderToReplace(spec)
	if holder == nil && (!m.atLevel(feature.LastVersionWins) || !mayReplace(spec) || m.TaskOfUniqueKey(spec.GetUniqueKey()) != 0) {
		return OutcomeNone, 0
	}
	older := m.olderVersionsOf(spec)
	if holder != nil && neverStarted(holder) && waitsForOlderVersions(holder, older) {
		m.replaceWaitingTask(holder, spec, from)
		m.markReplaced(older, holder.ID)
		m.cancelReplaced(older)
		return Replaced, holder.ID
	}
	if holder != nil {
		older = append(older, holder)
	}
	m.markReplaced(older, m.lastTask+1)
	for _, t := range older {
		if mustFinish(t) {
			spec = proto.CloneOf(spec) // the command stays as the log has it
			spec.After, spec.AfterRun = append(spec.After, t.ID), true
		}
	}
	id := m.createTask(spec, from)
	m.cancelReplaced(older)
	return Accepted, id
}

// waitsForOlderVersions reports whether t cannot start before those of the older versions that go on.
func waitsForOlderVersions(t *Task, older []*Task) bool {
	return !slices.ContainsFunc(older, func(o *Task) bool {
		return mustFinish(o) && !(t.IsBlocked() && slices.Contains(t.Extras.After, Parent{Task: o.ID, Generation: o.Generation}))
	})
}

// followsOlderVersion reports whether one of t's parents is an older version that has not finished. Not
// even a retry at once may overtake it.
func (m *Machine) followsOlderVersion(t *Task) bool {
	return t.Extras != nil && t.Extras.UniqueKey != "" && slices.ContainsFunc(t.Extras.After, func(p Parent) bool {
		o, ok := m.tasks.Get(p.Task)
		return ok && o.Unfinished() && o.IsReplaced() && o.Extras.UniqueKey == t.Extras.UniqueKey
	})
}

// markReplaced notes in older versions which task has replaced them.
func (m *Machine) markReplaced(older []*Task, by uint64) {
	for _, old := range older {
		if !old.IsReplaced() {
			q, t := m.queueStates[old.Queue], *old
			if m.blocksKey(old) { // its queue may have no other event
				m.emit(Event{Kind: QueueOpened, Name: old.Queue})
			}
			t.EditExtras().ReplacedBy = by
			m.put(q, old, &t)
			m.retention.indexQueue(q)
		}
	}
}

// cancelReplaced cancels those of the older versions that only wait for an attempt.
func (m *Machine) cancelReplaced(older []*Task) {
	for _, old := range older {
		if old.Unfinished() && !mustFinish(old) {
			t, _ := m.tasks.Get(old.ID)
			m.cancelTask(m.queueStates[t.Queue], t, ReasonReplaced)
		}
	}
}

// replaceWaitingTask gives the waiting task old what a spec says. The request id of the submit before still
// stands for the task, for as long as if that one had ended.
func (m *Machine) replaceWaitingTask(old *Task, spec *fsmpb.TaskSpec, from *taskOrigin) {
	q := m.queueStates[old.Queue]
	t := m.buildTask(old.ID, spec, q, &taskOrigin{schedule: old.Extras.Schedule, fireTime: old.Extras.FireTime}) // no follow-up has a unique key
	t.Options = q.internOptions(m.resolveOptions(spec, q.rec, old.Maker))
	t.Generation, t.SubmittedAt = old.Generation, old.SubmittedAt
	x := t.Extras
	x.After, x.AfterRun, x.Waiting, x.Steps = old.Extras.After, old.Extras.AfterRun, old.Extras.Waiting, old.Extras.Steps
	x.ReadsInputs = old.Extras.ReadsInputs
	if t.EligibleAt = capStartTime(t.EligibleAt, old.SubmittedAt, spec); t.EligibleAt <= m.now {
		t.EligibleAt = min(old.EligibleAt, m.now) // who waits for a worker keeps his place
	}
	m.freeRequest(old)
	m.registerRequestID(t, spec, m.callerToken(), from)
	m.admitReplacement(old, t)
}

// capStartTime returns the earliest start of a task, which a spec bounds by the time since its first
// submit.
func capStartTime(start, submitted int64, spec *fsmpb.TaskSpec) int64 {
	if spec.GetAtLatest() <= 0 {
		return start
	}
	return min(start, base.AddTime(submitted, spec.GetAtLatest()))
}
