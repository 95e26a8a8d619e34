package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// deleteTasks applies a Delete command. It removes finished tasks, and broadcasts along with their
// targets. From feature level 8 on, their request ids stay until they expire.
func (m *Machine) deleteTasks(c *fsmpb.Delete) Result {
	outcomes := make([]Outcome, len(c.GetTasks()))
	for i, id := range c.GetTasks() {
		t, o := m.findTask(id)
		switch {
		case t == nil && c.GetSkipRemoved():
			outcomes[i] = UnknownTask
		case o == Forgotten && c.GetArchived():
			m.eraseTask(id, c.GetRequestId())
			if c.GetQueue() != "" {
				m.emit(Event{Kind: ArchivedDeleted, ID: id, Name: c.GetQueue()})
			}
			outcomes[i] = Accepted
		case o == Forgotten:
			m.eraseExternalCopies(id)
			outcomes[i] = o
		case t == nil:
			outcomes[i] = o
		case !t.State.Terminal():
			outcomes[i] = NotTerminal
		case m.dependencies.hasWaitingDependents(id), t.Extras != nil && m.isHeldByBroadcast(t):
			outcomes[i] = TaskAwaited
		case isChildResultNeeded(m.recordClassOf(t), t) && m.atLevel(feature.OwnedResults):
			outcomes[i] = TaskAwaited
		case m.batches.isInUnfinishedBatch(t) && !m.blocksKey(t): // A task of an unfinished batch cannot be deleted, unless it is Dead and blocks the later tasks of its concurrency key in an ordered queue. Without that exception, the batch could never finish.
			outcomes[i] = BatchUnfinished
		default:
			m.deleteTask(m.queueStates[t.Queue], t)
			outcomes[i] = Accepted
		}
	}
	return Result{Outcome: Accepted, Outcomes: outcomes}
}

// deleteTask removes a finished task before retention would.
func (m *Machine) deleteTask(q *queueState, t *Task) {
	m.workBudget--
	if owesFollowUps(t) {
		m.submitNextFollowUps(t, int(t.Extras.OwedFollowUps))
		t, _ = m.tasks.Get(t.ID)
	}
	if r := m.requestOf(t); r != nil && !m.atLevel(feature.KeptKeys) {
		m.deleteRequestRecord(r)
	}
	for last := m.lastTarget(t); last != nil; last = m.lastTarget(t) {
		m.workBudget--
		m.eraseExternalCopies(last.ID)
		m.discardRecord(q, last, TrimDeleted)
	}
	m.eraseExternalCopies(t.ID)
	m.discardRecord(q, t, TrimDeleted)
	m.retention.indexQueue(q)
}
