package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// A child task is called nested while a workflow with the same queue and concurrency key has
// started and waits for it, directly or through other children. In an ordered queue, a nested child
// runs as part of that workflow, ahead of the key's other tasks. At any other time the child waits
// for the earlier tasks of its key, like any task (invariant S27).

// hasStartedAncestorWithKey reports whether a child of the workflow caller is exempt from the order
// of the given concurrency key in the given queue. It examines caller, the workflow that waits for
// caller, and so on upwards. The child is exempt if one of these workflows has started, and has
// that queue and key. A workflow that waits to compensate counts as started, because it cannot start
// before its children have finished.
func (m *Machine) hasStartedAncestorWithKey(caller *Task, queue, key string) bool {
	for n := 0; key != "" && caller != nil && n < maxAncestors; n++ {
		if caller.Queue == queue && caller.ConcurrencyKey() == key && (caller.Attempts > 0 || caller.MustCompensate()) {
			return true
		}
		caller, _ = m.findWaitingCaller(caller.Extras.Follows, caller.ID)
	}
	return false
}

// updateKeyOrderExemption recomputes whether an unfinished child task is exempt from the order of
// its concurrency key (see hasStartedAncestorWithKey). Call it after the task, or one of its
// ancestor workflows, was retried or moved to another queue.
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
