package model

import (
	"fmt"
	"maps"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// itemResolver maps a task's index in its submit or batch to its id.
type itemResolver func(item uint32) uint64

// findMissingParent returns the first parent of a spec that does not exist.
func (m *Machine) findMissingParent(s *fsmpb.TaskSpec) (id uint64, missing bool) {
	for _, id := range s.GetAfter() {
		if m.tasks[id] == nil {
			return id, true
		}
	}
	return 0, false
}

// topologicalOrder returns the order in which the tasks of one submit are added. Each task comes
// after its parents in the submit, and otherwise keeps its position. If there is a cycle, it
// returns the cycle instead.
func topologicalOrder(specs []*fsmpb.TaskSpec) (order []int, cycle []uint64) {
	var path []int
	var visit func(i int) bool
	visit = func(i int) bool {
		if at := slices.Index(path, i); at >= 0 {
			for _, on := range append(path[at:], i) {
				cycle = append(cycle, uint64(on))
			}
			return false
		}
		if slices.Contains(order, i) {
			return true
		}
		path = append(path, i)
		for _, p := range specs[i].GetAfterItems() {
			if !visit(int(p)) {
				return false
			}
		}
		path = path[:len(path)-1]
		order = append(order, i)
		return true
	}
	for i := range specs {
		if !visit(i) {
			return nil, cycle
		}
	}
	return order, nil
}

// checkDependencies checks the dependencies between the tasks of one submit, and returns their
// topological order. It records a rejection in r.
func checkDependencies(specs []*fsmpb.TaskSpec, r *Result) []int {
	for i, s := range specs {
		for _, p := range s.GetAfterItems() {
			if int(p) >= len(specs) {
				r.Outcome, r.Outcomes[i] = "NO_PARENT", "NO_PARENT"
				return nil
			}
		}
	}
	found, cycle := topologicalOrder(specs)
	if cycle != nil {
		r.Outcome, r.IDs = "DEPENDENCY_CYCLE", cycle
	}
	return found
}

// parentIDs returns the sorted ids of a task's parents.
func parentIDs(s *fsmpb.TaskSpec, resolve itemResolver) []uint64 {
	parents := slices.Clone(s.GetAfter())
	for _, item := range s.GetAfterItems() {
		parents = append(parents, resolve(item))
	}
	slices.Sort(parents)
	return slices.Compact(parents)
}

// linkParents makes a new task wait for its unfinished parents (S15). If a parent has already
// finished without success, it cancels the task, unless the task runs regardless of their outcome.
func (m *Machine) linkParents(t *Task, s *fsmpb.TaskSpec, resolve itemResolver) {
	if len(s.GetAfter())+len(s.GetAfterItems()) == 0 {
		return
	}
	t.runsIfParentFails, t.pendingParents, t.parents = s.GetAfterRun(), make(map[uint64]bool), parentIDs(s, resolve)
	t.readsInputs = m.level >= 4
	failedParent, parentState := uint64(0), ""
	for _, id := range t.parents {
		p := m.tasks[id]
		if p == nil && !t.runsIfParentFails {
			m.recordRemovedState(id, "forgotten")
		}
		switch {
		case p != nil && !p.Terminal():
			t.pendingParents[id], p.hasDependents = true, true
		case p != nil && p.State == Succeeded, t.runsIfParentFails, failedParent != 0:
		case p == nil:
			failedParent, parentState = id, "forgotten"
		default:
			failedParent, parentState = id, p.State
		}
	}
	if len(t.pendingParents) > 0 {
		t.State = Scheduled
	}
	if failedParent != 0 {
		m.cancelWithParent(t, failedParent, parentState)
	}
}

func (m *Machine) cancelWithParent(t *Task, parent uint64, parentState string) {
	if m.interruptSaga(t, SagaCancelled, "parent") {
		m.awaitCompensation(t)
		return
	}
	t.Error = fmt.Sprintf("task %d is %s", parent, parentState)
	m.finish(t, Cancelled, "parent")
}

// scheduleNotification records that the dependents of a finished task must be notified.
func (m *Machine) scheduleNotification(t *Task) {
	if !t.hasDependents {
		return
	}
	for _, dependent := range m.all {
		if dependent.pendingParents[t.ID] {
			m.finishedParents[t.ID] = t.State
		}
	}
}

// notifyDependents applies the outcomes of finished parents to their dependents, until the entry's
// budget is used up. That may finish the dependents too.
func (m *Machine) notifyDependents() {
	for len(m.finishedParents) > 0 {
		parent := slices.Min(slices.Collect(maps.Keys(m.finishedParents)))
		parentState := m.finishedParents[parent]
		for _, t := range m.all.sorted(func(t *Task) bool { return t.pendingParents[parent] }, byID) {
			mustCancel := parentState != Succeeded && !t.runsIfParentFails
			if (mustCancel || len(t.pendingParents) == 1) && !m.mayContinue(t.ID) {
				return
			}
			delete(t.pendingParents, parent)
			if mustCancel {
				m.cancelWithParent(t, parent, parentState)
				continue
			}
			if len(t.pendingParents) == 0 {
				m.touch(t)
				if t.Eligible <= m.now {
					t.Eligible = m.now
					m.makeReady(t)
				}
			}
		}
		delete(m.finishedParents, parent)
	}
}

// hasPendingDependents reports whether a finished task has dependents that are not notified yet, or
// that are staged or have no record yet.
func (m *Machine) hasPendingDependents(id uint64) bool {
	for _, b := range m.batches {
		for _, c := range b.chunks {
			if slices.ContainsFunc(c.GetTasks(), func(s *fsmpb.TaskSpec) bool { return slices.Contains(s.GetAfter(), id) }) {
				return true
			}
		}
	}
	for _, t := range m.all {
		if t.spec != nil && slices.Contains(t.spec.GetAfter(), id) {
			return true
		}
	}
	return m.finishedParents[id] != ""
}
