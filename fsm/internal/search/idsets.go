package search

import "github.com/taskraft/taskraft/fsm/internal/index"

// idSets maps each non-empty key to a set of ids. Consecutive changes often have the same key, so
// the most recently used set is cached.
type idSets struct {
	setByKey  map[string]*index.IDSet
	cachedKey string
	cachedSet *index.IDSet // the set of cachedKey, or nil if none is cached
}

// maxKeysToRetainEmptySets bounds the memory of empty sets. A set that becomes empty is retained
// for reuse only if its idSets has at most this many keys.
const maxKeysToRetainEmptySets = 256

func newIDSets() idSets { return idSets{setByKey: make(map[string]*index.IDSet)} }

// get returns the set of a key, or nil if the key has none.
func (s *idSets) get(key string) *index.IDSet {
	if s.cachedSet == nil || s.cachedKey != key {
		s.cachedKey = key
		s.cachedSet = s.setByKey[key]
	}
	return s.cachedSet
}

func (s *idSets) add(key string, id uint64) {
	if key == "" {
		return
	}
	set := s.get(key)
	if set == nil {
		set = new(index.IDSet)
		s.setByKey[key] = set
		s.cachedSet = set
	}
	set.Add(id)
}

func (s *idSets) remove(key string, id uint64) {
	if key == "" {
		return
	}
	set := s.get(key)
	if set == nil {
		return
	}
	set.Remove(id)
	if set.Len() == 0 && len(s.setByKey) > maxKeysToRetainEmptySets {
		delete(s.setByKey, key)
		s.cachedSet = nil
	}
}
