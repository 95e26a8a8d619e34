package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/packed"
)

// Relation is the way in which an operation reaches a task.
type Relation uint8

// The relations.
const (
	Matched   Relation = iota // the operation has selected the task
	Dependent                 // the task is cancelled or retried with its parent
	Child                     // the task is stopped or retried with its workflow or broadcast
	Caller                    // the task is a workflow that sees its child task fail
	Released                  // the task stops waiting for a parent that need not succeed
	Callback                  // the task is submitted, because a task dies or a batch finishes
	Awaited                   // the task is a child that goes on, and its saga compensates afterwards

	// failedChild is a child whose failure stays in the history of a retried workflow. It is reported as a Child.
	failedChild
)

// Effect is what an operation would do to one task.
type Effect struct {
	Task     *Task // without its payload; nil for a Callback
	Queue    string
	Relation Relation
	// Outcome is Accepted, or the reason why the operation skips a Matched task.
	Outcome Outcome
}

// Forecast is a dry run of a cancellation, an update or a retry of tasks. It can be spread over several
// reads of the state, so that none of them holds the state's lock for long.
type Forecast struct {
	// Operation describes the change. Its filter is ignored.
	Operation *fsmpb.Sweep
	// IDs lists the selected tasks in ascending order. The forecast consumes the list.
	IDs []uint64
	// ByID applies the rules for a task that is named by its ID, instead of those of a bulk operation.
	ByID bool
	Redo Redo // for a retry by ID
	// Token is the number of the requester's token, or 0.
	Token uint64

	// IsIrreversible is set once the forecast has found an effect that a retry would not undo.
	IsIrreversible bool

	// reached has the tasks on which the operation has an effect, and spreading those of them whose
	// related tasks have yet to be examined.
	reached   index.IDSet
	spreading index.IDSet
	// retried has those of the reached tasks that a retry itself starts again, instead of their workflows.
	retried index.IDSet
	// candidates lists the related tasks that have yet to be examined.
	candidates []candidate
	// bystanders lists the tasks that only notice the effect on another task. They are examined last,
	// because the operation may also reach them in another way.
	bystanders []candidate

	entries               plannedEntries
	lastMovedByKey        map[KeyQuery]index.Key // the position of the last task that leaves each ordered key
	cancelledCountByBatch map[uint64]uint64
}

// candidate is a task that an operation may reach through another task.
type candidate struct {
	id       uint64
	relation Relation
}

// ContinueForecast examines at most limit further tasks, and calls report for each effect that it finds. It
// reports the selected tasks first, and each task once. It returns whether the forecast is complete.
func (m *Machine) ContinueForecast(f *Forecast, limit int, report func(Effect)) (done bool) {
	action := SweepAction(f.Operation.GetAction())
	f.IsIrreversible = f.IsIrreversible || action != SweepCancel || f.Operation.GetKill() || !m.atLevel(feature.KeptTimes)
	readHead := m.tasks.Reader(packed.WithoutPayload)
	for ; limit > 0; limit-- {
		var next candidate
		switch {
		case len(f.IDs) > 0:
			next, f.IDs = candidate{f.IDs[0], Matched}, f.IDs[1:]
		case len(f.candidates) > 0:
			next, f.candidates = f.candidates[0], f.candidates[1:]
		case f.spreading.Len() > 0:
			id, _ := f.spreading.First() // in the order of continueDependentRetries
			f.spreading.Remove(id)
			m.findRelatedTasks(f, id)
			continue
		case len(f.bystanders) > 0:
			next, f.bystanders = f.bystanders[0], f.bystanders[1:]
		default:
			return true
		}
		if f.reached.Has(next.id) {
			continue
		}
		t := readHead(next.id)
		if t == nil {
			t = m.previewDeferredTask(next.id)
		}
		if t != nil {
			m.forecastTask(f, t, next.relation, report)
		}
	}
	return false
}

// forecastTask decides whether the operation has an effect on t.
func (m *Machine) forecastTask(f *Forecast, t *Task, relation Relation, report func(Effect)) {
	var o Outcome
	switch SweepAction(f.Operation.GetAction()) {
	case SweepUpdate:
		o = m.forecastUpdate(f, t)
	case SweepRetry:
		o = m.forecastRetry(f, t, relation)
		if relation == failedChild {
			relation = Child
		}
	default:
		if m.isAwaitedAfterCancellation(f, t, relation) {
			relation = Awaited
		}
		o = m.forecastCancellation(f, t, relation, report)
	}
	if o == Accepted || relation == Matched {
		report(Effect{Task: t, Queue: t.Queue, Relation: relation, Outcome: o})
	}
}

// findRelatedTasks queues the tasks to which the effect on a task may spread.
func (m *Machine) findRelatedTasks(f *Forecast, id uint64) {
	t := m.taskMetadata(id)
	if t == nil {
		return
	}
	add := func(id uint64, relation Relation) { f.candidates = append(f.candidates, candidate{id, relation}) }
	for target := range m.Targets(id, 0) {
		add(target.ID, Child)
	}
	if SweepAction(f.Operation.GetAction()) == SweepRetry {
		resumed, failed := m.childrenAfterRetry(f, t)
		for _, w := range resumed {
			add(w.Task, Child)
		}
		for _, id := range failed {
			add(id, failedChild)
		}
		f.Redo = Redo{} // it applies only to the selected task, which comes first
		if f.Operation.GetDependents() && f.retried.Has(id) {
			for dependent := range m.dependencies.cancelledDependentsByParent[id].From(0) {
				add(dependent, Dependent)
			}
		}
		return
	}
	for _, w := range t.Steps().Calls {
		add(w.Task, Child)
	}
	for _, dependent := range m.dependencies.dependentsByUnfinishedParent[id] {
		add(dependent, Dependent)
	}
	if t.IsChild() && !f.reached.Has(t.Extras.Follows) {
		if caller, _ := m.findWaitingCaller(t.Extras.Follows, id); caller != nil {
			f.bystanders = append(f.bystanders, candidate{caller.ID, Caller})
		}
	}
}

// spread records that the operation has an effect on t, which may spread to related tasks.
func (f *Forecast) spread(m *Machine, t *Task) {
	f.reached.Add(t.ID)
	hasDependents := len(m.dependencies.dependentsByUnfinishedParent[t.ID]) > 0 || m.dependencies.cancelledDependentsByParent[t.ID].Len() > 0
	if hasDependents || t.IsWorkflow() || t.IsChild() || t.Broadcast() != nil {
		f.spreading.Add(t.ID)
	}
}
