package leader

import (
	"testing"

	"github.com/taskraft/taskraft/fsm"
)

func TestTableLockAfterPanic(t *testing.T) {
	fail := func(*fsm.Machine) { panic("callback failed") }
	for name, c := range map[string]struct {
		call     func(*State)
		released bool
	}{
		"View":               {func(table *State) { table.View(fail) }, true},
		"Update":             {func(table *State) { table.Update(fail) }, true},
		"Replace":            {func(table *State) { table.Replace(fsm.New(), func() { fail(nil) }) }, true},
		"UpdateOrStayLocked": {func(table *State) { table.UpdateOrStayLocked(fail) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			table := NewState(fsm.New())
			defer func() {
				if recover() == nil {
					t.Error("the panic did not reach the caller")
				}
				released := table.mu.TryLock()
				if released != c.released {
					t.Errorf("lock released: %v, want %v", released, c.released)
				}
			}()
			c.call(table)
		})
	}
}

func TestTableCallbacksDoNotAllocate(t *testing.T) {
	table := NewState(fsm.New())
	allocations := testing.AllocsPerRun(100, func() {
		calls := 0
		table.View(func(*fsm.Machine) { calls++ })
		table.Update(func(*fsm.Machine) { calls++ })
	})
	if allocations != 0 {
		t.Errorf("got %v allocations, want 0", allocations)
	}
}
