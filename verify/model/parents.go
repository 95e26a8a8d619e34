package model

import (
	"fmt"
	"maps"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// place gives the id of a task by its place in the same call or batch.
type place func(item uint32) uint64

// noParent returns a task to wait for that is not there.
func (m *Machine) noParent(s *fsmpb.TaskSpec) (id uint64, missing bool) {
	for _, id := range s.GetAfter() {
		if m.tasks[id] == nil {
			return id, true
		}
	}
	return 0, false
}

// order returns the order in which the tasks of one call are added: each after its parents in the
// call, else as given. If there is a cycle, it returns that instead.
func order(specs []*fsmpb.TaskSpec) (order []int, circle []uint64) {
	var path []int
	var visit func(i int) bool
	visit = func(i int) bool {
		if at := slices.Index(path, i); at >= 0 {
			for _, on := range append(path[at:], i) {
				circle = append(circle, uint64(on))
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
			return nil, circle
		}
	}
	return order, nil
}

// orderOf checks the dependencies between the tasks of one call.
func orderOf(specs []*fsmpb.TaskSpec, r *Result) []int {
	for i, s := range specs {
		for _, p := range s.GetAfterItems() {
			if int(p) >= len(specs) {
				r.Outcome, r.Outcomes[i] = "NO_PARENT", "NO_PARENT"
				return nil
			}
		}
	}
	found, circle := order(specs)
	if circle != nil {
		r.Outcome, r.IDs = "DEPENDENCY_CYCLE", circle
	}
	return found
}

// parentsOf lists the parents of a task, by id.
func parentsOf(s *fsmpb.TaskSpec, at place) []uint64 {
	parents := slices.Clone(s.GetAfter())
	for _, item := range s.GetAfterItems() {
		parents = append(parents, at(item))
	}
	slices.Sort(parents)
	return slices.Compact(parents)
}

// after makes a new task wait for those of its parents that have not ended (S15). It is cancelled
// at once if one has ended without success and it must not run then.
func (m *Machine) after(t *Task, s *fsmpb.TaskSpec, at place) {
	if len(s.GetAfter())+len(s.GetAfterItems()) == 0 {
		return
	}
	t.afterRun, t.pending, t.parents = s.GetAfterRun(), make(map[uint64]bool), parentsOf(s, at)
	t.reads = m.level >= 4
	hopeless, how := uint64(0), ""
	for _, id := range t.parents {
		p := m.tasks[id]
		if p == nil && !t.afterRun {
			m.rememberEnd(id, "forgotten")
		}
		switch {
		case p != nil && !p.Terminal():
			t.pending[id], p.awaited = true, true
		case p != nil && p.State == Succeeded, t.afterRun, hopeless != 0:
		case p == nil:
			hopeless, how = id, "forgotten"
		default:
			hopeless, how = id, p.State
		}
	}
	if len(t.pending) > 0 {
		t.State = Scheduled
	}
	if hopeless != 0 {
		m.cancelWithParent(t, hopeless, how)
	}
}

func (m *Machine) cancelWithParent(t *Task, parent uint64, how string) {
	t.Error = fmt.Sprintf("task %d is %s", parent, how)
	m.finish(t, Cancelled, "parent")
}

// endParent records that a task has ended and its children are to be notified.
func (m *Machine) endParent(t *Task) {
	if !t.awaited {
		return
	}
	for _, child := range m.all {
		if child.pending[t.ID] {
			m.notifying[t.ID] = t.State
		}
	}
}

// notifyChildren applies the ends of parents to their children, which may end them, too, as far as
// the entry goes.
func (m *Machine) notifyChildren() {
	for len(m.notifying) > 0 {
		parent := slices.Min(slices.Collect(maps.Keys(m.notifying)))
		how := m.notifying[parent]
		for _, t := range m.all.sorted(func(t *Task) bool { return t.pending[parent] }, byID) {
			hopeless := how != Succeeded && !t.afterRun
			if (hopeless || len(t.pending) == 1) && !m.mayContinue(t.ID) {
				return
			}
			if delete(t.pending, parent); hopeless {
				m.cancelWithParent(t, parent, how)
				continue
			}
			if len(t.pending) == 0 {
				m.touch(t)
				if t.Eligible <= m.now {
					t.Eligible = m.now
					m.ready(t)
				}
			}
		}
		delete(m.notifying, parent)
	}
}

// awaited reports whether a task waits for one that has ended, or will.
func (m *Machine) awaited(id uint64) bool {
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
	return m.notifying[id] != ""
}
