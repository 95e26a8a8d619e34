package search

import "github.com/taskraft/taskraft/fsm/internal/index"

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
		s.key = key
		s.last = s.all[key]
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
		s.all[key] = set
		s.last = set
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
	set.Remove(id)
	if set.Len() == 0 && len(s.all) > maxEmptySets {
		delete(s.all, key)
		s.last = nil
	}
}
