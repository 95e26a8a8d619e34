package fsm

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// A task may wait for others, its parents: it is Scheduled until all of them have ended. Each edge
// between two tasks is pending or counted. An edge names one generation of the parent, so later
// retries of the parent do not matter.
//
//	parent ends ──► endedParents ──► its pending edges are counted, by ticks if many
//	last edge counted ──► the child is ready
//
// Which edges are pending is a function of the records (see isEdgePending): the lists of children
// and the counts are indexes.

// finishedParent is an ended task whose children are being notified. Frozen.
type finishedParent struct {
	generation   uint32
	state        State
	lastNotified uint64 // the last child that was notified; 0: none
	lastToNotify uint64 // the last child to notify
}

// resolveParents returns the parents of a new task by id, without duplicates. A parent that does not
// exist counts as one that did not succeed: how it ended is no longer known.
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

// isEdgePending reports whether an edge is not counted yet, and whether it belongs to a parent whose
// children are being notified.
func (m *Machine) isEdgePending(p Parent, child uint64) (pending, notifying bool) {
	if r, ok := m.dependencies.endedParents.Get(p.Task); ok && r.generation == p.Generation {
		pending = r.lastNotified < child && child <= r.lastToNotify
		return pending, pending
	}
	if t, ok := m.tasks.Get(p.Task); ok {
		return t.Generation == p.Generation && !t.State.Terminal(), false
	}
	return m.batches.findDeferred(p.Task) != nil, false
}

// failedParent returns a parent that ended without success, if there is one and t must not run
// then.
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

// countPendingEdges counts the pending edges of t.
func (m *Machine) countPendingEdges(t *Task) (n int) {
	for _, p := range t.Extras.After {
		if ok, _ := m.isEdgePending(p, t.ID); ok {
			n++
		}
	}
	return n
}

// waitForParents adds a waiting task to its parents' lists and counts its edges.
func (m *Machine) waitForParents(t *Task) {
	n := 0
	for _, p := range t.Extras.After {
		pending, notifying := m.isEdgePending(p, t.ID)
		switch {
		case notifying:
			m.dependencies.notifying[p.Task] = insertSortedID(m.dependencies.notifying[p.Task], t.ID)
		case pending:
			m.dependencies.waiting[p.Task] = insertSortedID(m.dependencies.waiting[p.Task], t.ID)
		default:
			continue
		}
		n++
	}
	m.dependencies.pendingParents[t.ID] = n
}

// insertSortedID adds an id to a sorted list of children. It is usually the last. Only a task that was
// submitted while a batch got its records has a greater id than some that are added after it.
func insertSortedID(ids []uint64, id uint64) []uint64 {
	i, found := slices.BinarySearch(ids, id)
	if found { // it was cancelled and retried meanwhile
		return ids
	}
	return slices.Insert(ids, i, id)
}

// onParentFinished begins to notify the children of a task that has ended. The last child stored is one
// that still waits: a restored table does not know about the others.
func (m *Machine) onParentFinished(t *Task) {
	if len(m.dependencies.waiting) == 0 && m.dependencies.endedParents.Len() == 0 {
		return
	}
	if _, busy := m.dependencies.endedParents.Get(t.ID); busy { // for its previous generation
		m.notifyChildrenOf(t.ID, len(m.dependencies.notifying[t.ID]))
	}
	children := m.dependencies.waiting[t.ID]
	delete(m.dependencies.waiting, t.ID)
	for len(children) > 0 && m.waitingTask(children[len(children)-1]) == nil {
		children = children[:len(children)-1]
	}
	if len(children) == 0 {
		return
	}
	m.dependencies.notifying[t.ID] = children
	m.dependencies.endedParents.Set(t.ID, &finishedParent{generation: t.Generation, state: t.State, lastToNotify: children[len(children)-1]})
}

// notifyChildren continues what onParentFinished began, within the entry's budget.
func (m *Machine) notifyChildren() {
	for m.budget > 0 {
		parent, _, ok := m.dependencies.endedParents.Min()
		if !ok {
			return
		}
		if !m.atLevel(feature.LargePayloads) {
			m.notifyChildrenOf(parent, m.budget)
			continue
		}
		for ; ok && m.budget > 0; _, ok = m.dependencies.endedParents.Get(parent) { // a few at a time, because they may be large
			m.notifyChildrenOf(parent, min(m.budget, MaxTransitions*bytesPerTransition/MaxPayload))
		}
	}
}

// notifyChildrenOf counts at most n edges of an ended parent. Children that were cancelled
// meanwhile are still in its list, but not in that of a restored table: they do not count towards
// n.
func (m *Machine) notifyChildrenOf(parent uint64, n int) {
	r, _ := m.dependencies.endedParents.Get(parent)
	children, after := m.dependencies.notifying[parent], r.lastNotified
	for i, child := range children {
		t := m.waitingTask(child)
		if t == nil {
			continue
		}
		if n == 0 {
			m.dependencies.notifying[parent] = children[i:]
			m.dependencies.endedParents.Set(parent, &finishedParent{generation: r.generation, state: r.state, lastNotified: after, lastToNotify: r.lastToNotify})
			return
		}
		n--
		m.budget--
		after = child
		m.resolveEdge(t, parent, r.state)
	}
	m.dependencies.endedParents.Delete(parent)
	delete(m.dependencies.notifying, parent)
}

// waitingTask returns the task if it waits for parents, else nil.
func (m *Machine) waitingTask(id uint64) *Task {
	if t, ok := m.tasks.Get(id); ok && t.IsBlocked() {
		return t
	}
	return nil
}

// resolveEdge applies the end of one parent to a waiting task.
func (m *Machine) resolveEdge(t *Task, parent uint64, state State) {
	q := m.queueStates[t.Queue]
	if state != Succeeded && !t.Extras.AfterRun {
		m.cancelWithParent(q, t, parent, state)
		return
	}
	m.dependencies.pendingParents[t.ID]--
	if m.dependencies.pendingParents[t.ID] == 0 {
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

// sortByParents returns the indexes of n items so that each comes after its parents; otherwise the
// order is kept. If there is a cycle, it returns that instead: from an item, each waiting for the
// next, back to the same item. Indexes of parents must be below n.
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

// orderWithinCall returns the order in which the tasks of one call are added; nil: as given. If
// there is none, r says why.
func orderWithinCall(specs []*fsmpb.TaskSpec, r *Result) (order []int) {
	hasEdges := false
	for i, spec := range specs {
		for _, item := range spec.GetAfterItems() {
			if hasEdges = true; int(item) >= len(specs) {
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
