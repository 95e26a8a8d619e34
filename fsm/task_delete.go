package fsm

import "github.com/taskraft/taskraft/fsm/fsmpb"

// deleteTasks removes the records of ended tasks, with their request ids, and of
// broadcasts with their targets.
func (m *Machine) deleteTasks(c *fsmpb.Delete) Result {
	outcomes := make([]Outcome, len(c.GetTasks()))
	for i, id := range c.GetTasks() {
		t, o := m.find(id)
		switch {
		case o == Forgotten && c.GetArchived():
			m.eraseTask(id, c.GetRequestId())
			outcomes[i] = Accepted
		case o == Forgotten:
			m.eraseCopies(id)
			outcomes[i] = o
		case t == nil:
			outcomes[i] = o
		case !t.State.Terminal():
			outcomes[i] = NotTerminal
		case m.awaited(id), t.Extras != nil && m.heldByBroadcast(t):
			outcomes[i] = TaskAwaited
		case m.inUnfinishedBatch(t) && !m.blocksKey(t): // else the batch could not finish
			outcomes[i] = BatchUnfinished
		default:
			m.remove(m.queueStates[t.Queue], t)
			outcomes[i] = Accepted
		}
	}
	return Result{Outcome: Accepted, Outcomes: outcomes}
}

// remove drops the record of an ended task before its time.
func (m *Machine) remove(q *queueState, t *Task) {
	m.budget--
	if r := m.requestOf(t); r != nil {
		m.dropRequest(r)
	}
	for last := m.lastTarget(t); last != nil; last = m.lastTarget(t) {
		m.budget--
		m.eraseCopies(last.ID)
		m.discard(q, last, TrimDeleted)
	}
	m.eraseCopies(t.ID)
	m.discard(q, t, TrimDeleted)
	m.setTrimDue(q)
}

// awaited reports whether another task still waits for this ended one, or will do so when its
// batch is committed.
func (m *Machine) awaited(id uint64) bool {
	_, telling := m.endedParents.Get(id)
	return telling || m.parentRefs[id] > 0
}

func (m *Machine) inUnfinishedBatch(t *Task) bool {
	if t.Extras == nil || t.Extras.Batch == 0 {
		return false
	}
	b := m.batchStates[t.Extras.Batch]
	return b != nil && b.rec.finishedAt == 0
}
