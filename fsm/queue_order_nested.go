package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// A child task is nested while a caller of its queue and key has begun and waits for it, directly or through other
// children. It then runs in that caller's turn. At any other time it has its own place in its key's line (S27).

// isNestedUnder reports whether a task that a caller waits for is nested if it has this queue and key.
func (m *Machine) isNestedUnder(caller *Task, queue, key string) bool {
	for n := 0; key != "" && caller != nil && n < maxAncestors; n++ {
		if caller.Queue == queue && caller.ConcurrencyKey() == key && caller.Attempts > 0 {
			return true
		}
		caller, _ = m.findOpenCall(caller.Extras.Follows, caller.ID)
	}
	return false
}

// updateNested decides again whether an unfinished task is nested, after it or a caller was retried or moved.
func (m *Machine) updateNested(old *Task) {
	if !old.IsChild() || old.ConcurrencyKey() == "" || old.Broadcast() != nil || !m.atLevel(feature.Cascades) || base.Mutated("S27b") {
		return
	}
	caller, _ := m.findOpenCall(old.Extras.Follows, old.ID)
	if nested := m.isNestedUnder(caller, old.Queue, old.ConcurrencyKey()); nested != old.Extras.Nested {
		t := *old
		t.EditExtras().Nested = nested
		m.exchangeTask(old, &t)
		m.emit(Event{Kind: QueueOpened, Name: t.Queue})
	}
}
