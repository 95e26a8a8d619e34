package fsm

import (
	"math"
	"slices"

	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// broadcastOfTarget returns the broadcast that t is a target of.
func (m *Machine) broadcastOfTarget(t *Task) *Task {
	broadcast, _ := m.tasks.Get(t.Extras.Target.Broadcast)
	return broadcast
}

// joinOpenBroadcasts adds a target for the session's worker to each matching broadcast that accepts
// late joiners, unless the worker is draining. Call it when a session opens or its labels change.
func (m *Machine) joinOpenBroadcasts(s *sessionState) {
	if s.rec.Draining || base.Mutated("B1") {
		return
	}
	var ids []uint64
	for it := range m.broadcasts.openToNewWorkers.From(index.Key{At: m.now + 1}) {
		ids = append(ids, it.ID)
	}
	for _, id := range ids {
		old, _ := m.tasks.Get(id)
		b := old.Broadcast()
		if m.broadcasts.hasTrimmedTargets(old) || !s.hasLabels(b.Selector) || !s.capabilities.Runs(old.Class()) || !m.broadcastMayReach(old, s) || m.broadcasts.targetsByBroadcast[id].forWorker(s.rec.Worker) != 0 || slices.Contains(b.Audience, s.rec.Worker) {
			continue
		}
		q, t := m.queueStates[old.Queue], *old
		t.EditBroadcast().Targets++
		m.put(q, old, &t)
		m.retention.indexQueue(q)
		m.addTarget(q, &t, s.rec.Worker)
	}
}

// extendTargetDeadline gives an unfinished target its broadcast's new deadline.
func (m *Machine) extendTargetDeadline(q *queueState, old *Task, until int64) {
	t := *old
	t.EditTarget().Until = until
	m.put(q, old, &t)
}

// startTarget starts the next target of the session's worker in the slot reserved for targets,
// even when all other slots are in use.
func (m *Machine) startTarget(s *sessionState) []*Task {
	for len(m.broadcasts.readyTargets) > 0 && m.workBudget > 0 {
		q, t := m.nextBroadcastTarget(s)
		if t == nil {
			return nil
		}
		if t.Expiry() <= m.now {
			m.expireTask(q, t)
			continue
		}
		if m.applyPendingCancellation(q, t) {
			continue
		}
		m.sessions.edit(s).AssignedTotal++
		return []*Task{m.startAttempt(s, q, t, false)}
	}
	return nil
}

// nextBroadcastTarget returns the first task that a broadcast has created for the session's worker
// (a target) and that may start now. It returns nil if there is none.
func (m *Machine) nextBroadcastTarget(s *sessionState) (q *queueState, t *Task) {
	if s.broadcastTaskCount > 0 || s.exclusiveAttemptCount > 0 || s.rec.Draining || s.rec.Ending != CauseNone || (base.Mutated("B3") && s.freeSlots() == 0) {
		return nil, nil
	}
	ready := m.broadcasts.readyTargets[s.rec.Worker]
	if ready == nil {
		return nil, nil
	}
	for it := range ready.From(index.Key{Priority: math.MaxInt32}) {
		t, _ := m.tasks.Get(it.ID)
		if q := m.queueStates[t.Queue]; !q.rec.isPaused && s.capabilities.Runs(t.Class()) && m.broadcastMayReach(t, s) {
			return q, t
		}
	}
	return nil, nil
}

// CanStartTarget reports whether an Assign for this session would start a target of a broadcast,
// regardless of how many tasks the Assign requests.
func (m *Machine) CanStartTarget(session uint64) bool {
	if len(m.broadcasts.readyTargets) == 0 {
		return false
	}
	s := m.sessions.statesByID[session]
	if s == nil {
		return false
	}
	_, t := m.nextBroadcastTarget(s)
	return t != nil
}

// targetList lists the tasks that one broadcast has created, one for each worker.
type targetList struct {
	taskIDs        []uint64 // ascending
	taskIDByWorker map[string]uint64
}

// forWorker returns the id of a worker's target, or 0 if it has none. r may be nil.
func (r *targetList) forWorker(worker string) uint64 {
	if r == nil {
		return 0
	}
	return r.taskIDByWorker[worker]
}

func (r *targetList) add(id uint64, worker string) {
	r.taskIDByWorker[worker] = id
	if n := len(r.taskIDs); n == 0 || r.taskIDs[n-1] < id {
		r.taskIDs = append(r.taskIDs, id)
		return
	}
	i, _ := slices.BinarySearch(r.taskIDs, id)
	r.taskIDs = slices.Insert(r.taskIDs, i, id)
}

// countBroadcasts updates two counters of the queue when a broadcast or target changes from old to
// t. Running broadcasts and targets are counted because they are exempt from the queue's
// concurrency limit. Unfinished targets are counted because they are exempt from its length limit,
// since no client submitted them.
func (q *queueState) countBroadcasts(old, t *Task) {
	runs := func(s State) int64 {
		if s == Running || s == Stopping {
			return 1
		}
		return 0
	}
	q.runningBroadcasts += runs(t.State) - runs(old.State)
	if t.Target() == nil {
		return
	}
	length := queueLength{1, int64(len(t.Payload))}
	if old != &record.Absent && !old.State.Terminal() {
		q.broadcastTargetBacklog = q.broadcastTargetBacklog.minus(length)
	}
	if !t.State.Terminal() {
		q.broadcastTargetBacklog = q.broadcastTargetBacklog.plus(length)
	}
}

// lastTarget returns the newest target of a broadcast. It returns nil if t is not a broadcast or
// has no targets. Targets are removed one by one, newest first, before their broadcast.
func (m *Machine) lastTarget(t *Task) *Task {
	if t.Broadcast() == nil {
		return nil
	}
	r := m.broadcasts.targetsByBroadcast[t.ID]
	if r == nil || len(r.taskIDs) == 0 {
		return nil
	}
	last, _ := m.tasks.Get(r.taskIDs[len(r.taskIDs)-1])
	return last
}

// isHeldByBroadcast reports whether the rules of broadcasts prevent the deletion of a finished
// task. A target is only deleted with its broadcast. A broadcast is only deleted once all of its
// targets have finished, and no task waits for any of them.
func (m *Machine) isHeldByBroadcast(t *Task) bool {
	if t.Target() != nil {
		return true
	}
	r := m.broadcasts.targetsByBroadcast[t.ID]
	return t.Broadcast() != nil && (!isTrimmable(t) || (r != nil && slices.ContainsFunc(r.taskIDs, m.dependencies.hasWaitingDependents)))
}

// Targets yields the targets of a broadcast whose ids are greater than after, in id order.
func (m *Machine) Targets(broadcast, after uint64) func(yield func(*Task) bool) {
	return func(yield func(*Task) bool) {
		r := m.broadcasts.targetsByBroadcast[broadcast]
		if r == nil {
			return
		}
		i, found := slices.BinarySearch(r.taskIDs, after)
		if found {
			i++
		}
		for _, id := range r.taskIDs[i:] {
			if t, _ := m.tasks.Get(id); !yield(t) {
				return
			}
		}
	}
}
