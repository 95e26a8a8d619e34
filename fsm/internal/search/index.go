package search

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// Index has a set of task IDs for each state, kind, worker, label and awaited step. Methods that add or remove a task
// also take the set of its queue, which the queue owns.
type Index struct {
	states  [record.Cancelled + 1]index.IDSet
	kinds   idSets
	labels  index.Terms // its terms are labels in the form of Label.Append
	term    []byte      // a buffer for one such term
	workers idSets      // by the worker that holds a task, or held it last
	waits   idSets      // by the step that a parked task waits for
	empty   index.IDSet // always empty
}

// NewIndex returns an empty index.
func NewIndex() Index {
	return Index{kinds: newIDSets(), workers: newIDSets(), waits: newIDSets()}
}

// Update follows the change of a task from old to t, apart from its labels. For a new task, old is &record.Absent.
func (c *Index) Update(queue *index.IDSet, old, t *record.Task) {
	if old == &record.Absent {
		c.addFixed(queue, t.ID, t.Kind)
		c.states[t.State].Add(t.ID)
	} else if old.State != t.State {
		c.states[old.State].Remove(t.ID)
		c.states[t.State].Add(t.ID)
	}
	if was, is := old.LastWorker(), t.LastWorker(); was != is {
		c.workers.remove(was, t.ID)
		c.workers.add(is, t.ID)
	}
	if was, is := old.Steps(), t.Steps(); was != is && (was.Parked || is.Parked) {
		for _, name := range awaitedNames(was) {
			c.waits.remove(name, t.ID)
		}
		for _, name := range awaitedNames(is) {
			c.waits.add(name, t.ID)
		}
	}
}

// Remove removes a task, apart from its labels.
func (c *Index) Remove(queue *index.IDSet, t *record.Task) {
	c.states[t.State].Remove(t.ID)
	c.removeFixed(queue, t.ID, t.Kind)
	c.workers.remove(t.LastWorker(), t.ID)
}

// AddStaged adds a task of a committed batch that has no record yet. It counts as Scheduled.
func (c *Index) AddStaged(queue *index.IDSet, id uint64, kind string) {
	c.states[record.Scheduled].Add(id)
	c.addFixed(queue, id, kind)
}

// RemoveStaged undoes AddStaged.
func (c *Index) RemoveStaged(queue *index.IDSet, id uint64, kind string) {
	c.states[record.Scheduled].Remove(id)
	c.removeFixed(queue, id, kind)
}

// InState returns the IDs of the tasks in a state. The caller must not change the set.
func (c *Index) InState(state record.State) *index.IDSet { return &c.states[state] }

// HasFinished reports whether a task is in the index, and has finished.
func (c *Index) HasFinished(id uint64) bool {
	return c.states[record.Succeeded].Has(id) || c.states[record.Dead].Has(id) || c.states[record.Cancelled].Has(id)
}

// Contents returns every set under a descriptive name, and the number of tasks with labels. Tests compare them with a
// rebuilt index.
func (c *Index) Contents() (sets map[string]*index.IDSet, labelled int) {
	sets = make(map[string]*index.IDSet)
	for state := range c.states {
		sets[record.State(state).String()] = &c.states[state]
	}
	add := func(prefix string, from idSets) {
		for key, set := range from.all { // order-free: the names differ
			sets[prefix+key] = set
		}
	}
	add("kind ", c.kinds)
	add("worker ", c.workers)
	add("waits for ", c.waits)
	return sets, c.labels.Len()
}

// addFixed indexes a task by its queue and kind, which no transition changes.
func (c *Index) addFixed(queue *index.IDSet, id uint64, kind string) {
	queue.Add(id)
	c.kinds.add(kind, id)
}

func (c *Index) removeFixed(queue *index.IDSet, id uint64, kind string) {
	queue.Remove(id)
	c.kinds.remove(kind, id)
}

// searchedCalls is how many of its open calls a suspended task can be found by.
const searchedCalls = 16

// awaitedNames returns the sorted names of the waits by which a search finds a suspended task.
func awaitedNames(s *record.Steps) (names []string) {
	if !s.Parked {
		return nil
	}
	for w := range s.Open() {
		if len(names) == len(s.Waits)+searchedCalls {
			break
		}
		names = append(names, w.Name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}
