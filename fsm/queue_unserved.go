package fsm

import (
	"cmp"
	"slices"
)

// Presence records which sessions take tasks from each queue. Sessions that are ending or draining
// take none. It is valid until the state changes.
type Presence struct {
	m               *Machine
	sessionsByQueue map[string][]*sessionState
}

// Presence returns the sessions that currently serve each queue. It costs O(sessions and their
// queues).
func (m *Machine) Presence() Presence {
	p := Presence{m, make(map[string][]*sessionState)}
	m.sessions.records.Scan(func(id uint64, rec *sessionRecord) bool {
		if s := m.sessions.statesByID[id]; s.takesTasks() {
			for _, q := range rec.Queues {
				p.sessionsByQueue[q.Queue] = append(p.sessionsByQueue[q.Queue], s)
			}
		}
		return true
	})
	return p
}

// takesTasks reports whether the session gets tasks when it has a free slot.
func (s *sessionState) takesTasks() bool {
	return s.rec.Ending == CauseNone && !s.rec.Draining && !s.drainedByOperator
}

// isServed reports whether any session of a queue could run tasks with the given class, required
// labels and resource requests.
func (p Presence) isServed(queue string, class Class, require []Label, needs []Amount) bool {
	return slices.ContainsFunc(p.sessionsByQueue[queue], func(s *sessionState) bool { return s.couldRun(class, require, needs) })
}

// couldRun reports whether the session could run a task with the given requirements if it had no
// other tasks.
func (s *sessionState) couldRun(class Class, require []Label, needs []Amount) bool {
	return s.capabilities.Runs(class) && s.hasLabels(require) && s.canEverFit(needs)
}

// Unserved describes a group of a queue's ready tasks that no connected worker can run. Each
// session that serves the queue lacks a required label, enough resources, or a capability such as
// the tasks' kind.
type Unserved struct {
	Class
	Require []Label  // the labels that the tasks require; must not be modified
	Needs   []Amount // the resources that each task requests; must not be modified
	Tasks   int
}

// Unserved returns the ready tasks of a queue that no connected worker can run. They are grouped by
// their requirements, largest group first. The cost is O(sessions of the queue · distinct
// requirements), and does not depend on the number of tasks.
func (p Presence) Unserved(queue string) []Unserved {
	q := p.m.queueStates[queue]
	if q == nil || q.taskCountByState[Ready] == 0 {
		return nil
	}
	out := p.appendTaskGroupsWithoutWorker(nil, queue, &q.unrestrictedPool)
	for _, pool := range q.pools { // order-free: the result is sorted after the loop
		out = p.appendTaskGroupsWithoutWorker(out, queue, pool)
	}
	slices.SortFunc(out, func(a, b Unserved) int {
		return cmp.Or(cmp.Compare(b.Tasks, a.Tasks), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Program, b.Program),
			slices.CompareFunc(a.Require, b.Require, Label.Compare), slices.CompareFunc(a.Needs, b.Needs, Amount.Compare))
	})
	return out
}

func (p Presence) appendTaskGroupsWithoutWorker(out []Unserved, queue string, pool *readyPool) []Unserved {
	for _, c := range pool.groups { // order-free: Presence.Unserved sorts the result
		class := c.key
		other := pool.findGroup(capabilityGroupKey{class.Class, !class.isChildTask})
		// Child tasks are indexed apart from the other tasks that need the same capabilities.
		// Report both as one group, when the loop reaches the other tasks.
		if other != nil && class.isChildTask {
			continue
		}
		tasks := c.taskCount
		if other != nil {
			tasks += other.taskCount
		}
		if tasks > 0 && !p.isServed(queue, class.Class, pool.requiredLabels, pool.resourceRequests) {
			out = append(out, Unserved{class.Class, pool.requiredLabels, pool.resourceRequests, tasks})
		}
	}
	return out
}

// WaitsForWorker returns a task's requirements, and reports whether the task is ready but no
// session could run it. If a suitable session exists, the scan usually finds it among the first
// few.
func (m *Machine) WaitsForWorker(t *Task) (u Unserved, waits bool) {
	u = Unserved{Class: t.Class(), Tasks: 1}
	if t.Extras != nil {
		u.Require, u.Needs = t.Extras.Require, t.Extras.Needs
	}
	if t.State != Ready || t.Target() != nil {
		return u, false
	}
	waits = true
	m.sessions.records.Scan(func(id uint64, rec *sessionRecord) bool {
		s := m.sessions.statesByID[id]
		serves := func(q QueueWeight) bool { return q.Queue == t.Queue }
		waits = !(s.takesTasks() && slices.ContainsFunc(rec.Queues, serves) && s.couldRun(u.Class, u.Require, u.Needs))
		return waits
	})
	return u, waits
}
