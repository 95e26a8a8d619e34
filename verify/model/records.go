package model

import (
	"cmp"
	"slices"
)

// taskList is a list of tasks in ascending order of their ids.
type taskList []*Task

func (l *taskList) put(t *Task) {
	if i, found := l.position(t.ID); found {
		(*l)[i] = t
	} else {
		*l = slices.Insert(*l, i, t)
	}
}

func (l *taskList) remove(id uint64) {
	if i, found := l.position(id); found {
		*l = slices.Delete(*l, i, i+1)
	}
}

func (l *taskList) position(id uint64) (int, bool) {
	return slices.BinarySearchFunc(*l, id, func(t *Task, id uint64) int { return cmp.Compare(t.ID, id) })
}

// sorted returns a new slice of the matching tasks, sorted by compare.
func (l *taskList) sorted(match func(*Task) bool, compare func(a, b *Task) int) []*Task {
	var found []*Task
	for _, t := range *l {
		if match(t) {
			found = append(found, t)
		}
	}
	slices.SortFunc(found, compare)
	return found
}

// putTask adds a task's record, or replaces the record with its id.
func (m *Machine) putTask(t *Task) {
	m.tasks[t.ID] = t
	m.all.put(t)
	m.live.put(t)
}

// remove deletes a task's record. A loop over m.all or m.live must not call it.
func (m *Machine) remove(id uint64) {
	delete(m.tasks, id)
	m.all.remove(id)
	m.live.remove(id)
}

// touch records that the entry changes a task. The change may be a retry, so touch also adds the
// task to m.live again.
func (m *Machine) touch(t *Task) {
	m.touched[t.ID] = true
	if m.tasks[t.ID] == t {
		m.live.put(t)
	}
}

// pruneLive removes the tasks from m.live that cannot run, block a key or have targets. Most
// records of a long history are of this kind, and scanning them in every entry would take longer
// than the run itself.
func (m *Machine) pruneLive() {
	m.live = slices.DeleteFunc(m.live, func(t *Task) bool {
		return (t.State == Succeeded || t.State == Cancelled) && t.broadcast == nil
	})
}
