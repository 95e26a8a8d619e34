package fsm

import (
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
)

// A task's callbacks for every ending (RareExtras.FollowUp) are submitted once each time that the task
// finishes, in any state (S61). Unlike a completion, a purge or an expiry can finish millions of tasks
// faster than workers run their callbacks. Those callbacks would double the state, and every later
// task of their queue would wait behind them.
//
// A callback therefore stays in the record of its finished task while MaxReadyCallbacks callbacks of
// its queue and kind are Ready. Otherwise it is submitted right after the command that has finished
// the task. Retention keeps such a record, and a deletion submits its callbacks first. If the task is
// retried meanwhile, only its next ending is reported.

// MaxReadyCallbacks is the number of Ready callbacks of one queue and kind from which further callbacks
// for every ending wait in the records of their tasks.
const MaxReadyCallbacks = 1000

// followUpIndex finds the finished tasks whose next callback can be submitted. It is derived from the
// records.
type followUpIndex struct {
	linesByScope map[KeyScope]*followUpLine         // no line is empty
	openLines    ordered.Map[string, *followUpLine] // the lines that have tasks and room, by scopeKey
}

// followUpLine holds the callbacks of one queue and kind.
type followUpLine struct {
	readyCount int         // the callbacks that are Ready, whichever option has submitted them
	taskIDs    index.IDSet // the finished tasks whose next callback has this queue and kind
	isOpen     bool        // the line is in followUpIndex.openLines
}

func newFollowUpIndex() followUpIndex {
	return followUpIndex{make(map[KeyScope]*followUpLine), ordered.NewMap[string, *followUpLine]()}
}

func (x *followUpIndex) hasWork() bool { return x.openLines.Len() > 0 }

// owesFollowUps reports whether t has finished, and has callbacks for every ending left to submit.
func owesFollowUps(t *Task) bool {
	return t.State.Terminal() && !t.Extras.IsPlain() && t.Extras.OwedFollowUps > 0
}

// owedFollowUps returns the callbacks that the finished task t has left to submit.
func owedFollowUps(t *Task) []*fsmpb.TaskSpec {
	return t.Extras.FollowUp[len(t.Extras.FollowUp)-int(t.Extras.OwedFollowUps):]
}

// countFollowUps adds t to the index of callbacks if sign is 1, and removes it if sign is -1.
func (m *Machine) countFollowUps(q *queueState, t *Task, sign int) {
	x := &m.followUps
	switch {
	case owesFollowUps(t):
		q.owingFollowUpCount += int64(sign)
		next := owedFollowUps(t)[0]
		x.changeLine(KeyScope{Queue: queueName(next.GetQueue()), Kind: next.GetKind()}, func(line *followUpLine) {
			if sign > 0 {
				line.taskIDs.Add(t.ID)
			} else {
				line.taskIDs.Remove(t.ID)
			}
		})
	case t.State == Ready && !t.Extras.IsPlain() && t.Extras.Follows != 0 && !t.Extras.Called:
		x.changeLine(KeyScope{Queue: t.Queue, Kind: t.Kind}, func(line *followUpLine) { line.readyCount += sign })
	}
}

// changeLine calls change with the line of a queue and kind, and then updates the index.
func (x *followUpIndex) changeLine(scope KeyScope, change func(*followUpLine)) {
	line := x.linesByScope[scope]
	if line == nil {
		line = new(followUpLine)
		x.linesByScope[scope] = line
	}
	change(line)
	switch isOpen := line.taskIDs.Len() > 0 && line.readyCount < MaxReadyCallbacks; {
	case isOpen == line.isOpen:
	case isOpen:
		line.isOpen = true
		x.openLines.Set(scopeKey(scope.Queue, scope.Kind), line)
	default:
		line.isOpen = false
		x.openLines.Delete(scopeKey(scope.Queue, scope.Kind))
	}
	if line.readyCount == 0 && line.taskIDs.Len() == 0 {
		delete(x.linesByScope, scope)
	}
}

// submitOwedFollowUps submits the callbacks that have room, within the entry's budget.
func (m *Machine) submitOwedFollowUps() {
	for m.workBudget > 0 && m.followUps.hasWork() {
		_, line, _ := m.followUps.openLines.Min()
		id, _ := line.taskIDs.First()
		t, _ := m.tasks.Get(id)
		m.trimOverLimits(m.submitNextFollowUps(t, 1))
	}
}

// submitNextFollowUps submits the first n of the callbacks that the finished task old owes, and returns
// old's queue.
func (m *Machine) submitNextFollowUps(old *Task, n int) *queueState {
	q, specs := m.queueStates[old.Queue], owedFollowUps(old)[:n]
	m.submitFollowUps(q, &taskOrigin{predecessorID: old.ID, creatorToken: old.Maker, trigger: endingOf(old)}, specs)
	m.limitGrowth(old, specs)
	t := *old
	t.EditExtras().OwedFollowUps -= uint32(n)
	m.put(q, old, &t)
	m.retention.indexQueue(q)
	return q
}

// keepReplacedVersion preserves the ending of a submit that a debounce is about to overwrite in the
// task old. If that submit has callbacks for every ending, it becomes a Cancelled task of its own, which
// submits them and is their input.
func (m *Machine) keepReplacedVersion(old *Task) {
	if len(old.Extras.FollowUp) == 0 {
		return
	}
	spec := successorSpec(old)
	clearTaskIdentity(spec)
	spec.RequestId = old.RequestID
	spec.Delay = 1 // the task takes no turn among the ready tasks
	t, _ := m.tasks.Get(m.createTask(spec, &taskOrigin{creatorToken: old.Maker, replacedBy: old.ID}))
	m.cancelTask(m.queueStates[t.Queue], t, ReasonReplaced)
}
