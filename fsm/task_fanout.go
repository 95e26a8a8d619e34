package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
)

// A fan-out is a group of calls with a limit. Each child carries the limit, so it applies however the child comes
// to be unfinished, and whatever has become of its caller (S37). A child beyond the limit is held: it is Waiting,
// without parents.
//
// The places go to the children that have started, and then to the lowest ids. In an ordered queue, a later child
// with a place would otherwise wait behind an earlier one without.

type fanOutKey struct {
	caller uint64
	group  string
}

// fanOutState is an index of a fan-out's unfinished children.
type fanOutState struct {
	placed    int                           // children that are not held
	unstarted ordered.Map[uint64, struct{}] // those of them that can still give up their places
	held      ordered.Map[uint64, uint32]   // child → its limit
}

// joinGroups gives new calls the limit of their group's first call. If calls were deferred, they also count as begun
// with that call, as in callsBegan, because a group can take many messages.
func joinGroups(s *Steps, added []*Wait, deferred bool) {
	if !slices.ContainsFunc(added, func(w *Wait) bool { return w.Group != "" }) {
		return
	}
	first := make(map[string]*Wait)
	note := func(w *Wait) {
		if w != nil && w.Group != "" && (first[w.Group] == nil || w.Task < first[w.Group].Task) {
			first[w.Group] = w
		}
	}
	for i := range s.Done {
		note(s.Done[i].Ends)
	}
	for _, w := range s.Calls {
		note(w)
	}
	for _, w := range added {
		if f := first[w.Group]; f != nil {
			if w.Limit = f.Limit; deferred {
				w.Fence, w.Since = f.Fence, f.Since
			}
		}
	}
}

// fanOutIsFull reports whether a child that joins a fan-out, which may be nil, is held.
func (m *Machine) fanOutIsFull(caller uint64, f *FanOut) bool {
	if f == nil {
		return false
	}
	s := m.fanOuts[fanOutKey{caller, f.Group}]
	return s != nil && (s.placed >= int(f.Limit) || s.held.Len() > 0)
}

func (m *Machine) retriedCallMustWait(t *Task) bool {
	return t.IsChild() && m.fanOutIsFull(t.Extras.Follows, t.Extras.FanOut) && !base.Mutated("S37")
}

// indexFanOut updates the fan-out of a task from old, which may be absent, to t.
func (m *Machine) indexFanOut(old, t *Task) {
	f := t.Extras.FanOut
	if f == nil {
		return
	}
	key := fanOutKey{t.Extras.Follows, f.Group}
	s := m.fanOuts[key]
	if s == nil {
		s = &fanOutState{unstarted: ordered.NewMap[uint64, struct{}](), held: ordered.NewMap[uint64, uint32]()}
		m.fanOuts[key] = s
	}
	first, _, _ := s.held.Min()
	m.unbalanced.Delete(first)
	if _, held := s.held.Delete(t.ID); !held && old.Unfinished() && old.Extras.FanOut != nil {
		s.placed--
		s.unstarted.Delete(t.ID)
	}
	if t.IsBlocked() {
		s.held.Set(t.ID, f.Limit)
	} else if t.Unfinished() {
		if s.placed++; t.IsPending() && t.Attempts == 0 {
			s.unstarted.Set(t.ID, struct{}{})
		}
	}
	last, _, _ := s.unstarted.Max()
	switch first, limit, some := s.held.Min(); {
	case some && (s.placed < int(limit) || last > first):
		m.unbalanced.Set(first, s)
	case !some && s.placed == 0:
		delete(m.fanOuts, key)
	}
}

// balanceFanOuts gives places to the held children that should have them, within the entry's budget.
func (m *Machine) balanceFanOuts() {
	for m.budget > 0 && m.unbalanced.Len() > 0 {
		m.balanced++
		first, s, _ := m.unbalanced.Min()
		if t, _ := m.tasks.Get(first); s.placed < int(t.Extras.FanOut.Limit) {
			m.parentsEnded(m.queueStates[t.Queue], t)
			continue
		}
		last, _, _ := s.unstarted.Max()
		t, _ := m.tasks.Get(last)
		m.holdBack(m.queueStates[t.Queue], t)
	}
}
