package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/internal/ordered"
)

// fanOutKey identifies a fan-out, which is a group of calls with a concurrency limit. Each child
// carries the limit, so the limit applies however the child became unfinished, and whatever has
// happened to its caller (S37). A child beyond the limit is held: it is Waiting, although it has no
// parents.
//
// The places go first to the children that have started, and then to the lowest ids. Otherwise, in
// an ordered queue, a later child with a place could wait behind an earlier child without one.

type fanOutKey struct {
	caller uint64
	group  string
}

// fanOutState is an index of a fan-out's unfinished children.
type fanOutState struct {
	admittedCount int                           // number of children that are not held
	unstarted     ordered.Map[uint64, struct{}] // the placed children that can still lose their places
	held          ordered.Map[uint64, uint32]   // child → its limit
}

// joinGroups gives new calls the limit of their group's first call. If calls were deferred, the new
// calls also take that call's start point, as in callsStartPoint, because starting a group can take
// many messages.
func joinGroups(s *Steps, added []*Wait, deferred bool) {
	if !slices.ContainsFunc(added, func(w *Wait) bool { return w.Group != "" }) {
		return
	}
	first := make(map[string]*Wait)
	consider := func(w *Wait) {
		if w != nil && w.Group != "" && (first[w.Group] == nil || w.Task < first[w.Group].Task) {
			first[w.Group] = w
		}
	}
	for i := range s.Done {
		consider(s.Done[i].Ends)
	}
	for _, w := range s.Calls {
		consider(w)
	}
	for _, w := range added {
		if f := first[w.Group]; f != nil {
			w.Limit = f.Limit
			if deferred {
				w.Fence, w.Since = f.Fence, f.Since
			}
		}
	}
}

// balanceFanOuts gives places to the held children that should have them, within the entry's budget.
func (m *Machine) balanceFanOuts() {
	for m.budget > 0 && m.childTasks.unbalanced.Len() > 0 {
		m.childTasks.rebalanceCount++
		first, s, _ := m.childTasks.unbalanced.Min()
		if t, _ := m.tasks.Get(first); s.admittedCount < int(t.Extras.FanOut.Limit) {
			m.unblockTask(m.queueStates[t.Queue], t)
			continue
		}
		last, _, _ := s.unstarted.Max()
		t, _ := m.tasks.Get(last)
		m.holdBackChild(m.queueStates[t.Queue], t)
	}
}
