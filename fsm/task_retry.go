package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// retry starts the next generation of Dead and Cancelled tasks. Like a submit, it is refused if
// the queue is full or the unique key is taken. From level 2 on a task waits again for those of its
// parents that have not ended, and the command may include the dependents that the task's failure
// had cancelled.
func (m *Machine) retry(c *fsmpb.Retry) Result {
	r := Result{Outcome: Accepted, Outcomes: make([]Outcome, len(c.GetTasks()))}
	how := retrying{atOnce: c.GetAtOnce()}
	if m.atLevel(feature.Workflows) {
		how.from = c.GetFromStep()
	}
	for i, id := range c.GetTasks() {
		t, o := m.find(id)
		switch {
		case t == nil:
			r.Outcomes[i] = o
			continue
		case t.State != Dead && t.State != Cancelled:
			r.Outcomes[i] = NotTerminal
			continue
		case how.from != "" && !t.Steps().Has(how.from):
			r.Outcomes[i] = NoStep
			continue
		case !c.GetAtOnce() && m.isAbandoned(t):
			r.Outcomes[i] = Abandoned
			continue
		}
		if parent := m.unsuccessfulParent(t); parent != 0 && !c.GetAtOnce() {
			r.Outcomes[i] = ParentFailed
			r.IDs = slices.Grow(r.IDs, len(c.GetTasks()))[:len(c.GetTasks())]
			r.IDs[i] = parent
			continue
		}
		r.Outcomes[i] = m.retryWith(t, how, c.GetChange(), c.GetDependents())
	}
	m.continueDependentRetries()
	return r
}

// retryWith retries a Dead or Cancelled task if it can be, and changes it unless c is nil.
func (m *Machine) retryWith(t *Task, how retrying, c *fsmpb.Change, dependents bool) Outcome {
	if o := m.retryOutcomeWith(t, c); o != Accepted {
		return o
	}
	how.atOnce = how.atOnce && !m.followsOlderVersion(t)
	m.retryTask(m.queueStates[t.Queue], t, how)
	if c != nil {
		retried, _ := m.tasks.Get(t.ID)
		m.change(retried, c)
	}
	if dependents {
		m.retryDependents(t.ID)
	}
	return Accepted
}

// cancelledWithParent reports whether t never started since a parent did not succeed.
func (t *Task) cancelledWithParent() bool {
	return t.State == Cancelled && t.Reason == ReasonParent && t.Attempts == 0 && t.Error != "" && t.Extras != nil && len(t.Extras.After) > 0
}

// indexDependent updates which tasks a retry of their parents may include.
func (m *Machine) indexDependent(was, is bool, t *Task) {
	if was == is {
		return
	}
	for _, p := range t.Extras.After {
		ids := m.dependents[p.Task]
		if is {
			if ids == nil {
				ids = new(idSet)
				m.dependents[p.Task] = ids
			}
			ids.add(t.ID)
			continue
		}
		if ids.remove(t.ID); ids.len() == 0 {
			delete(m.dependents, p.Task)
		}
	}
}

// waitAgain has t, a copy that is retried, wait for the present generations of its parents. It
// reports whether one of them has not finished.
func (m *Machine) waitAgain(t *Task) bool {
	if !m.atLevel(feature.RetryDependents) || t.Extras == nil || len(t.Extras.After) == 0 {
		return false
	}
	x := t.editExtras()
	x.After = slices.Clone(x.After)
	for i := range x.After {
		p := &x.After[i]
		if u, ok := m.tasks.Get(p.Task); ok {
			p.Generation = u.Generation
		}
		if kids := m.notifying[p.Task]; len(kids) > 0 { // as a child of an earlier generation, cancelled since
			if at, found := slices.BinarySearch(kids, t.ID); found {
				m.notifying[p.Task] = slices.Delete(kids, at, at+1)
			}
		}
	}
	x.Waiting = m.countPendingEdges(t) > 0
	return x.Waiting
}

// retryDependents has the dependents retried that the failure of a task had cancelled, now that it
// is retried itself.
func (m *Machine) retryDependents(id uint64) {
	if m.dependents[id].len() > 0 {
		m.retriedParents.Set(id, 0)
	}
}

// continueDependentRetries continues what retryDependents began, within the entry's budget: task by
// task, with the dependents of each. One stays cancelled while another parent has not succeeded, or
// if it cannot be retried. Bulk retries come first: they may retry that parent.
func (m *Machine) continueDependentRetries() {
	for m.budget > 0 && len(m.deadRetries) == 0 {
		parent, after, ok := m.retriedParents.Min()
		if !ok {
			return
		}
		id := uint64(0)
		for id = range m.dependents[parent].from(after + 1) {
			break
		}
		if id == 0 {
			m.retriedParents.Delete(parent)
			continue
		}
		m.budget--
		m.retriedParents.Set(parent, id)
		t, _ := m.tasks.Get(id)
		if m.unsuccessfulParent(t) == 0 && m.retryOutcome(t) == Accepted {
			m.retryTask(m.queueStates[t.Queue], t, retrying{})
			m.retryDependents(id)
		}
	}
}
