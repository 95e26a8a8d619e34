package search

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// Index has a set of task IDs for each state, kind, worker, label, request id, trait, awaited step and
// reason to be Scheduled. Each queue owns the set of its own tasks, so the methods that add or remove a task
// take that set as an argument.
type Index struct {
	idsByState       [record.Cancelled + 1]index.IDSet
	idsByKind        idSets
	labels           index.TermIndex // the terms are labels, encoded by Label.Append
	requestIDs       index.TermIndex
	termBuffer       []byte      // scratch space for encoding one term
	idsByWorker      idSets      // keyed by the worker that holds a task, or held it last
	idsByAwaitedStep idSets      // keyed by the step that a suspended task waits for
	emptySet         index.IDSet // always empty
	scheduled        scheduledIndex
	idsByTrait       [numTraits]index.IDSet
}

// NewIndex returns an empty index.
func NewIndex() Index {
	return Index{
		idsByKind: newIDSets(), idsByWorker: newIDSets(), idsByAwaitedStep: newIDSets(),
		scheduled: scheduledIndex{retryingByGroup: newIDSets()},
	}
}

// Update reindexes a task that changes from old to t, except for its labels and request id. For a new
// task, old is &record.Absent.
func (x *Index) Update(queue *index.IDSet, old, t *record.Task) {
	if old == &record.Absent {
		x.addQueueAndKind(queue, t.ID, t.Kind)
		x.idsByState[t.State].Add(t.ID)
	} else if old.State != t.State {
		x.idsByState[old.State].Remove(t.ID)
		x.idsByState[t.State].Add(t.ID)
	}
	if old.State == record.Scheduled {
		x.scheduled.remove(old)
	}
	if t.State == record.Scheduled {
		x.scheduled.add(t)
	}
	if before, after := traitsOf(old), traitsOf(t); before != after {
		x.updateTraits(t.ID, before, after)
	}
	if before, after := old.LastWorker(), t.LastWorker(); before != after {
		x.idsByWorker.remove(before, t.ID)
		x.idsByWorker.add(after, t.ID)
	}
	if before, after := old.Steps(), t.Steps(); before != after && (before.Parked || after.Parked) {
		for _, name := range awaitedNames(before) {
			x.idsByAwaitedStep.remove(name, t.ID)
		}
		for _, name := range awaitedNames(after) {
			x.idsByAwaitedStep.add(name, t.ID)
		}
	}
}

// Remove removes a task from the index, except for its labels and request id.
func (x *Index) Remove(queue *index.IDSet, t *record.Task) {
	x.idsByState[t.State].Remove(t.ID)
	x.removeQueueAndKind(queue, t.ID, t.Kind)
	x.idsByWorker.remove(t.LastWorker(), t.ID)
	x.scheduled.remove(t)
	x.updateTraits(t.ID, traitsOf(t), traitSet{})
}

// AddStaged indexes a task whose batch has been committed, but whose record has not been created
// yet. The task counts as Scheduled.
func (x *Index) AddStaged(queue *index.IDSet, id uint64, kind string) {
	x.idsByState[record.Scheduled].Add(id)
	x.addQueueAndKind(queue, id, kind)
}

// RemoveStaged undoes AddStaged.
func (x *Index) RemoveStaged(queue *index.IDSet, id uint64, kind string) {
	x.idsByState[record.Scheduled].Remove(id)
	x.removeQueueAndKind(queue, id, kind)
}

// InState returns the IDs of the tasks in a state. The caller must not change the set.
func (x *Index) InState(state record.State) *index.IDSet { return &x.idsByState[state] }

// HasFinished reports whether a task is in the index, and has finished.
func (x *Index) HasFinished(id uint64) bool {
	return x.idsByState[record.Succeeded].Has(id) || x.idsByState[record.Dead].Has(id) || x.idsByState[record.Cancelled].Has(id)
}

// IsUnfinished reports whether a task is in the index, and has not finished.
func (x *Index) IsUnfinished(id uint64) bool {
	return x.idsByState[record.Running].Has(id) || x.idsByState[record.Scheduled].Has(id) || x.idsByState[record.Ready].Has(id) ||
		x.idsByState[record.Stopping].Has(id)
}

// Contents returns every set under a descriptive name, and the number of tasks with labels. Tests compare them with a
// rebuilt index.
func (x *Index) Contents() (sets map[string]*index.IDSet, labelled int) {
	sets = make(map[string]*index.IDSet)
	for state := range x.idsByState {
		sets[record.State(state).String()] = &x.idsByState[state]
	}
	add := func(prefix string, from idSets) {
		for key, set := range from.setByKey { // order-free: each set is stored under its own key
			sets[prefix+key] = set
		}
	}
	sets["workflows"], sets["dependents"] = x.WithTrait(Workflow), x.WithTrait(Dependent)
	add("kind ", x.idsByKind)
	add("worker ", x.idsByWorker)
	add("waits for ", x.idsByAwaitedStep)
	add("retries after ", x.scheduled.retryingByGroup)
	for reason := record.ForRetry; reason <= record.ForWorkflow; reason++ {
		sets["scheduled for "+reason.String()] = &x.scheduled.idsByReason[reason]
	}
	return sets, x.labels.Len()
}

// addQueueAndKind indexes a task by its queue and kind, which no transition changes.
func (x *Index) addQueueAndKind(queue *index.IDSet, id uint64, kind string) {
	queue.Add(id)
	x.idsByKind.add(kind, id)
}

func (x *Index) removeQueueAndKind(queue *index.IDSet, id uint64, kind string) {
	queue.Remove(id)
	x.idsByKind.remove(kind, id)
}

// maxIndexedChildWaits limits how many of the child tasks that a suspended workflow waits for are
// indexed for searches.
const maxIndexedChildWaits = 16

// awaitedNames returns the sorted names of the timers, signals and child tasks that a suspended
// task waits for. A search for one of these names finds the task.
func awaitedNames(s *record.Steps) (names []string) {
	if !s.Parked {
		return nil
	}
	for w := range s.Open() {
		if len(names) == len(s.Waits)+maxIndexedChildWaits {
			break
		}
		names = append(names, w.Name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}
