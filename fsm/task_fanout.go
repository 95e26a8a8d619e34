package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/internal/ordered"
)

// fanOutKey identifies a fan-out, which is a group of one workflow's child tasks with a concurrency
// limit. The children beyond the limit are blocked: they have the flag Waiting, although they
// depend on no other task. Each child stores a copy of the limit. The limit therefore still applies
// after a retry, whatever has happened to the workflow (S37).
//
// The limit's places go first to the children that have started, and then to those with the lowest
// ids. With any other choice, a child in an ordered queue could have a place and yet wait behind an
// earlier child that is blocked.

type fanOutKey struct {
	caller uint64
	group  string
}

// fanOutState is an index of a fan-out's unfinished children.
type fanOutState struct {
	numChildrenWithinLimit int // number of children that the concurrency limit allows to run
	// unstartedChildrenWithinLimit holds the ids of the children that the concurrency limit allows
	// to run, but that have not started. Such a child can still lose its place to an earlier child.
	unstartedChildrenWithinLimit ordered.Map[uint64, struct{}]
	// limitByBlockedChild has an entry for each child that the concurrency limit keeps from
	// running. It maps the child's id to the child's own copy of the limit.
	limitByBlockedChild ordered.Map[uint64, uint32]
}

// inheritGroupLimitAndStart makes new child tasks (added) inherit the concurrency limit of the
// first child in their group.
//
// deferred means that some of the workflow's children were postponed for lack of capacity, such as
// space in their queue or on disk. Starting one group can then take many messages, so the new
// children also inherit the attempt and the time at which the first child was started.
// startPointForChildren explains why a retry needs these.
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

// applyFanOutLimits unblocks the child tasks that their group's concurrency limit now allows to
// run. Earlier children have precedence: if the group is at its limit, it makes space by blocking
// the last child that is allowed to run but has not started. It stops when the log entry's work
// budget is used up.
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
