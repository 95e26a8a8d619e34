package fsm

import (
	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// searchIndex maps what a search can ask for to tasks: it has a set of ids for each state, kind
// and worker, and an index of labels. Queues and groups of dead tasks have their own. Deferred tasks of batches are
// included.
type searchIndex struct {
	states  [Cancelled + 1]index.IDSet
	kinds   idSets
	labels  index.Terms // see table_search_labels.go
	term    []byte      // memory for adding one
	workers idSets      // by the worker that holds a task, or held it last
	waits   idSets      // by the step that a parked task waits for
	empty   index.IDSet // always empty
}

func newSearchIndex() searchIndex {
	return searchIndex{kinds: newIDSets(), workers: newIDSets(), waits: newIDSets()}
}

// update changes the sets from old to t.
func (c *searchIndex) update(q *queueState, old, t *Task) {
	if old == &record.Absent {
		c.add(q, t.ID, t.Kind)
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
		for _, name := range searchedNames(was) {
			c.waits.remove(name, t.ID)
		}
		for _, name := range searchedNames(is) {
			c.waits.add(name, t.ID)
		}
	}
}

// drop removes a task whose record is dropped.
func (c *searchIndex) drop(q *queueState, t *Task) {
	c.states[t.State].Remove(t.ID)
	c.remove(q, t.ID, t.Kind)
	c.workers.remove(t.LastWorker(), t.ID)
}

// add adds a task by the fields that never change.
func (c *searchIndex) add(q *queueState, id uint64, kind string) {
	q.ids.Add(id)
	c.kinds.add(kind, id)
}

func (c *searchIndex) remove(q *queueState, id uint64, kind string) {
	q.ids.Remove(id)
	c.kinds.remove(kind, id)
}

// idSets has a set of ids for each key except the empty one. Changes often come in runs with the
// same key, so the last set is cached.
type idSets struct {
	all  map[string]*index.IDSet
	key  string
	last *index.IDSet // the set of key; nil: not cached
}

// maxEmptySets is how many keys may keep sets without ids.
const maxEmptySets = 256

func newIDSets() idSets { return idSets{all: make(map[string]*index.IDSet)} }

// of returns the set of a key, nil when it has none.
func (s *idSets) of(key string) *index.IDSet {
	if s.last == nil || s.key != key {
		s.key, s.last = key, s.all[key]
	}
	return s.last
}

func (s *idSets) add(key string, id uint64) {
	if key == "" {
		return
	}
	set := s.of(key)
	if set == nil {
		set = new(index.IDSet)
		s.all[key], s.last = set, set
	}
	set.Add(id)
}

func (s *idSets) remove(key string, id uint64) {
	if key == "" {
		return
	}
	set := s.of(key)
	if set == nil {
		return
	}
	if set.Remove(id); set.Len() == 0 && len(s.all) > maxEmptySets {
		delete(s.all, key)
		s.last = nil
	}
}

// hasFinished reports whether a task has a record and has finished. It does not read the record.
func (m *Machine) hasFinished(id uint64) bool {
	in := &m.searchIndex.states
	return in[Succeeded].Has(id) || in[Dead].Has(id) || in[Cancelled].Has(id)
}
