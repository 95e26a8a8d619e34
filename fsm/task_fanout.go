package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/internal/ordered"
)

// fanOutKey identifies a fan-out, which is a group of one workflow's child tasks with a concurrency
// limit. Each child stores the limit, so the limit also applies after a retry, and whatever has
// happened to the workflow (S37). A child within the limit is admitted. A child beyond it is held:
// it is Waiting, although it depends on no other task.
//
// The children that have started are admitted first, and then those with the lowest ids. Otherwise,
// in an ordered queue, an admitted child could wait behind an earlier child that is held.

type fanOutKey struct {
	caller uint64
	group  string
}

// fanOutState is an index of a fan-out's unfinished children.
type fanOutState struct {
	numChildrenWithinLimit int // number of children that the concurrency limit allows to run
	// unstartedChildrenWithinLimit holds the children that are allowed to run but have not started, and so can still
	// be held back in favour of an earlier child.
	unstartedChildrenWithinLimit ordered.Map[uint64, struct{}]
	// limitByBlockedChild maps each child that is not allowed to run yet to the concurrency limit that it stores.
	limitByBlockedChild ordered.Map[uint64, uint32]
}

// inheritGroupLimitAndStart gives new child tasks the concurrency limit of their group's first child. If the
// workflow has had children deferred for lack of capacity, the new ones also take the first child's
// start attempt and time, because starting a group can take many messages. startPointForChildren explains
// why the start matters.
func inheritGroupLimitAndStart(s *Steps, added []*Wait, deferred bool) {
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

// applyFanOutLimits unblocks the child tasks that their group's concurrency limit should now allow to
// run, within the log entry's work budget. If the group is full, it first holds back a later child
// that has not started.
func (m *Machine) applyFanOutLimits() {
	for m.workBudget > 0 && m.childTasks.fanOutByChildToUnblock.Len() > 0 {
		m.childTasks.blockedOrUnblockedCount++
		first, s, _ := m.childTasks.fanOutByChildToUnblock.Min()
		if t, _ := m.tasks.Get(first); s.numChildrenWithinLimit < int(t.Extras.FanOut.Limit) {
			m.unblockTask(m.queueStates[t.Queue], t)
			continue
		}
		last, _, _ := s.unstartedChildrenWithinLimit.Max()
		t, _ := m.tasks.Get(last)
		m.blockChildAtFanOutLimit(m.queueStates[t.Queue], t)
	}
}
