package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// A child task is nested while a workflow with the same queue and concurrency key has started and
// waits for it, directly or through other children. In an ordered queue, a nested child runs as
// part of that workflow, ahead of the key's other tasks. At any other time the child waits for the
// earlier tasks of its key, like any task (S27).

// hasStartedAncestorWithKey reports whether caller, or a workflow that waits for caller, has started and has
// the given queue and concurrency key. A child of caller with that queue and key is then exempt
// from the key's order.
func (m *Machine) hasStartedAncestorWithKey(caller *Task, queue, key string) bool {
	for n := 0; key != "" && caller != nil && n < maxAncestors; n++ {
		if caller.Queue == queue && caller.ConcurrencyKey() == key && caller.Attempts > 0 {
			return true
		}
		caller, _ = m.findWaitingCaller(caller.Extras.Follows, caller.ID)
	}
	return false
}

// updateKeyOrderExemption recomputes whether an unfinished child task is exempt from the order of its
// concurrency key (see hasStartedAncestorWithKey). Call it after the task, or a workflow above it, was retried
// or moved.
func (m *Machine) updateKeyOrderExemption(old *Task) {
	if !old.IsChild() || old.ConcurrencyKey() == "" || old.Broadcast() != nil || !m.atLevel(feature.Cascades) || base.Mutated("S27b") {
		return
	}
	caller, _ := m.findWaitingCaller(old.Extras.Follows, old.ID)
	if nested := m.hasStartedAncestorWithKey(caller, old.Queue, old.ConcurrencyKey()); nested != old.Extras.Nested {
		t := *old
		t.EditExtras().Nested = nested
		m.putTaskWithNewDefinition(old, &t)
		m.emit(Event{Kind: QueueOpened, Name: t.Queue})
	}
}
