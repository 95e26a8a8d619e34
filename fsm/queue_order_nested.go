package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// A child task is nested while a caller with the same queue and key has started and waits for it,
// directly or through other children. The child then runs in that caller's turn. At any other time
// it has its own position in its key's line (S27).

// isNestedUnder reports whether a child that caller waits for is nested if the child has the given
// queue and key.
func (m *Machine) isNestedUnder(caller *Task, queue, key string) bool {
	for n := 0; key != "" && caller != nil && n < maxAncestors; n++ {
		if caller.Queue == queue && caller.ConcurrencyKey() == key && caller.Attempts > 0 {
			return true
		}
		caller, _ = m.findWaitingCaller(caller.Extras.Follows, caller.ID)
	}
	return false
}

// updateNested recomputes whether an unfinished task is nested, after the task or one of its
// callers was retried or moved.
func (m *Machine) updateNested(old *Task) {
	if !old.IsChild() || old.ConcurrencyKey() == "" || old.Broadcast() != nil || !m.atLevel(feature.Cascades) || base.Mutated("S27b") {
		return
	}
	caller, _ := m.findWaitingCaller(old.Extras.Follows, old.ID)
	if nested := m.isNestedUnder(caller, old.Queue, old.ConcurrencyKey()); nested != old.Extras.Nested {
		t := *old
		t.EditExtras().Nested = nested
		m.exchangeTask(old, &t)
		m.emit(Event{Kind: QueueOpened, Name: t.Queue})
	}
}
