package fsm

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// A task may depend on other tasks, its parents, and is Scheduled until all of them have finished.
// In this file, a child is such a dependent task, and an edge is one child's dependency on one
// parent. An edge refers to one run (generation) of the parent, so later retries of the parent do
// not affect it.
//
// An edge is pending until the child has been notified of the parent's outcome:
//   - When a parent finishes, it is added to dependencyGraph.notifyProgressByParent.
//   - Its children are then notified, which resolves their edges. If there are many, later ticks
//     continue this work.
//   - A child is ready when its last edge is resolved.
//
// Whether an edge is pending is derived from the records (see isEdgePending). The lists of children
// and the counts of pending edges are only indexes.

// finishedParent records how far the tasks that depend on a finished task have been notified of its
// outcome. It is immutable.
type finishedParent struct {
	generation     uint32
	state          State
	lastNotifiedID uint64 // id of the last dependent task that was notified, or 0
	lastIDToNotify uint64
}

// resolveParents returns the parents of a new task with their current generations, sorted by id and
// without duplicates. A parent that does not exist counts as unsuccessful, because its outcome is
// no longer known.
func (m *Machine) resolveParents(spec *fsmpb.TaskSpec, from *taskOrigin) []Parent {
	all := make([]Parent, 0, len(spec.GetAfter())+len(spec.GetAfterItems()))
	for _, id := range spec.GetAfter() {
		all = append(all, Parent{Task: id})
	}
	for _, item := range spec.GetAfterItems() {
		all = append(all, Parent{Task: from.itemID(item)})
	}
	slices.SortFunc(all, func(a, b Parent) int { return cmp.Compare(a.Task, b.Task) })
	all = slices.Compact(all)
	for i := range all {
		all[i].Generation = 1
		if t, ok := m.tasks.Get(all[i].Task); ok {
			all[i].Generation = t.Generation
		}
	}
	return all
}

// isEdgePending reports whether the task with the id child still has to wait for the outcome of its
// parent p. notifying means that p has finished, but that the notification of its dependent tasks
// has not reached child yet.
func (m *Machine) isEdgePending(p Parent, child uint64) (pending, notifying bool) {
	if r, ok := m.dependencies.notifyProgressByParent.Get(p.Task); ok && r.generation == p.Generation {
		pending = r.lastNotifiedID < child && child <= r.lastIDToNotify
		return pending, pending
	}
	if t, ok := m.tasks.Get(p.Task); ok {
		return t.Generation == p.Generation && !t.State.Terminal(), false
	}
	return m.batches.findDeferred(p.Task) != nil, false
}

// failedParent returns a parent that has finished without success, and so prevents t from running.
// The state is 0 if the parent's record is missing.
func (m *Machine) failedParent(t *Task) (parent uint64, state State, found bool) {
	if t.Extras.AfterRun {
		return 0, 0, false
	}
	for _, p := range t.Extras.After {
		switch u, ok := m.tasks.Get(p.Task); {
		case ok && u.Generation == p.Generation && u.State.Terminal() && u.State != Succeeded:
			return p.Task, u.State, true
		case !ok && m.isMissing(p.Task):
			return p.Task, 0, true
		}
	}
	return 0, 0, false
}

// countPendingEdges returns the number of parents whose outcomes t still waits for.
func (m *Machine) countPendingEdges(t *Task) (n int) {
	for _, p := range t.Extras.After {
		if ok, _ := m.isEdgePending(p, t.ID); ok {
			n++
		}
	}
	return n
}

// waitForParents registers t as a dependent of each parent whose outcome it still needs, and stores
// the number of those parents.
func (m *Machine) waitForParents(t *Task) {
	n := 0
	for _, p := range t.Extras.After {
		pending, notifying := m.isEdgePending(p, t.ID)
		switch {
		case notifying:
			m.dependencies.dependentsToNotifyByParent[p.Task] = insertSortedID(m.dependencies.dependentsToNotifyByParent[p.Task], t.ID)
		case pending:
			m.dependencies.dependentsByUnfinishedParent[p.Task] = insertSortedID(m.dependencies.dependentsByUnfinishedParent[p.Task], t.ID)
		default:
			continue
		}
		n++
	}
	m.dependencies.pendingParentCountByTask[t.ID] = n
}

// insertSortedID inserts an id into an ascending list of task ids, unless the list contains it. The
// id usually belongs at the end. It may belong earlier if its task is part of a batch, because a
// batch's tasks get their ids at once but are created gradually, while other submits continue.
func insertSortedID(ids []uint64, id uint64) []uint64 {
	i, found := slices.BinarySearch(ids, id)
	if found { // the task was cancelled and retried in the meantime
		return ids
	}
	return slices.Insert(ids, i, id)
}

// onParentFinished starts notifying the tasks that depend on a finished task.
//
// The id of the last task to notify is replicated state, so all masters must choose the same one.
// It therefore chooses the last dependent that is still waiting. Dependents that have stopped
// waiting are listed on some masters, but not on one that has since loaded a snapshot.
func (m *Machine) onParentFinished(t *Task) {
	if len(m.dependencies.dependentsByUnfinishedParent) == 0 && m.dependencies.notifyProgressByParent.Len() == 0 {
		return
	}
	// The task was retried and has finished again while its dependents were still being told of its
	// previous outcome. Complete those notifications first.
	if _, busy := m.dependencies.notifyProgressByParent.Get(t.ID); busy {
		m.notifyChildrenOf(t.ID, len(m.dependencies.dependentsToNotifyByParent[t.ID]))
	}
	children := m.dependencies.dependentsByUnfinishedParent[t.ID]
	delete(m.dependencies.dependentsByUnfinishedParent, t.ID)
	for len(children) > 0 && m.waitingTask(children[len(children)-1]) == nil {
		children = children[:len(children)-1]
	}
	if len(children) == 0 {
		return
	}
	m.dependencies.dependentsToNotifyByParent[t.ID] = children
	m.dependencies.notifyProgressByParent.Set(t.ID, &finishedParent{generation: t.Generation, state: t.State, lastIDToNotify: children[len(children)-1]})
}

// notifyChildren continues the notifications that onParentFinished started, within the entry's
// budget.
func (m *Machine) notifyChildren() {
	for m.workBudget > 0 {
		parent, _, ok := m.dependencies.notifyProgressByParent.Min()
		if !ok {
			return
		}
		if !m.atLevel(feature.LargePayloads) {
			m.notifyChildrenOf(parent, m.workBudget)
			continue
		}
		// Notify only a few dependent tasks between checks of the budget, because their payloads
		// may be large.
		for ; ok && m.workBudget > 0; _, ok = m.dependencies.notifyProgressByParent.Get(parent) {
			m.notifyChildrenOf(parent, min(m.workBudget, MaxTransitions*bytesPerTransition/MaxPayload))
		}
	}
}

// notifyChildrenOf applies the outcome of a finished parent to at most n of the tasks that depend
// on it. Dependents that were cancelled in the meantime do not count towards n. Otherwise the
// replicas would diverge, because a replica that has loaded a snapshot since the cancellation no
// longer lists those dependents.
func (m *Machine) notifyChildrenOf(parent uint64, n int) {
	r, _ := m.dependencies.notifyProgressByParent.Get(parent)
	children, after := m.dependencies.dependentsToNotifyByParent[parent], r.lastNotifiedID
	for i, child := range children {
		t := m.waitingTask(child)
		if t == nil {
			continue
		}
		if n == 0 {
			m.dependencies.dependentsToNotifyByParent[parent] = children[i:]
			m.dependencies.notifyProgressByParent.Set(parent, &finishedParent{generation: r.generation, state: r.state, lastNotifiedID: after, lastIDToNotify: r.lastIDToNotify})
			return
		}
		n--
		m.workBudget--
		after = child
		m.resolveEdge(t, parent, r.state)
	}
	m.dependencies.notifyProgressByParent.Delete(parent)
	delete(m.dependencies.dependentsToNotifyByParent, parent)
}

// waitingTask returns the task if it waits for parents, and otherwise nil.
func (m *Machine) waitingTask(id uint64) *Task {
	if t, ok := m.tasks.Get(id); ok && t.IsBlocked() {
		return t
	}
	return nil
}

// resolveEdge applies the final state of one parent to t, which depends on it. It cancels t if t
// needed the parent to succeed and the parent did not. Otherwise it unblocks t if t waits for no
// other parent.
func (m *Machine) resolveEdge(t *Task, parent uint64, state State) {
	q := m.queueStates[t.Queue]
	if state != Succeeded && !t.Extras.AfterRun {
		m.cancelWithParent(q, t, parent, state)
		return
	}
	m.dependencies.pendingParentCountByTask[t.ID]--
	if m.dependencies.pendingParentCountByTask[t.ID] == 0 {
		m.unblockTask(q, t)
	}
}

// isMissing reports whether a task has no record, and no batch is about to create one.
func (m *Machine) isMissing(id uint64) bool {
	_, ok := m.tasks.Get(id)
	return !ok && m.batches.findDeferred(id) == nil
}

// findMissingParent returns a parent of the spec that does not exist, if there is one.
func (m *Machine) findMissingParent(spec *fsmpb.TaskSpec) (id uint64, missing bool) {
	for _, id = range spec.GetAfter() {
		if m.isMissing(id) {
			return id, true
		}
	}
	return 0, false
}

// sortByParents sorts the indexes of n items topologically, so that each item comes after its
// parents, and otherwise keeps their order. If there is a cycle, it returns the cycle instead: each
// item in it waits for the next, and the last item equals the first. The indexes of parents must be
// less than n.
func sortByParents(n int, parents func(int) []uint32) (order []int, cycle []uint64) {
	const open, done = 1, 2
	mark := make([]uint8, n)
	order = make([]int, 0, n)
	type step struct{ item, next int }
	var path []step
	for i := range n {
		if mark[i] == done {
			continue
		}
		path = append(path[:0], step{item: i})
		mark[i] = open
		for len(path) > 0 {
			top := &path[len(path)-1]
			waits := parents(top.item)
			if top.next == len(waits) {
				mark[top.item] = done
				order = append(order, top.item)
				path = path[:len(path)-1]
				continue
			}
			p := int(waits[top.next])
			top.next++
			switch mark[p] {
			case open:
				from := slices.IndexFunc(path, func(s step) bool { return s.item == p })
				for _, s := range path[from:] {
					cycle = append(cycle, uint64(s.item))
				}
				return nil, append(cycle, uint64(p))
			case 0:
				mark[p] = open
				path = append(path, step{item: p})
			}
		}
	}
	return order, nil
}

// sortSpecsByDependencies returns the order in which the tasks of one submit must be added, or nil for the
// given order. If no valid order exists, it stores the reason in r.
func sortSpecsByDependencies(specs []*fsmpb.TaskSpec, r *Result) (order []int) {
	hasEdges := false
	for i, spec := range specs {
		for _, item := range spec.GetAfterItems() {
			hasEdges = true
			if int(item) >= len(specs) {
				r.Outcome, r.Outcomes[i] = NoParent, NoParent
				return nil
			}
		}
	}
	if !hasEdges {
		return nil
	}
	order, cycle := sortByParents(len(specs), func(i int) []uint32 { return specs[i].GetAfterItems() })
	if cycle != nil {
		r.Outcome, r.IDs = DependencyCycle, cycle
	}
	return order
}
