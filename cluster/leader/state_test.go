package leader

import (
	"testing"

	"github.com/taskraft/taskraft/fsm"
)

func TestStateLockAfterPanic(t *testing.T) {
	fail := func(*fsm.Machine) { panic("callback failed") }
	for name, c := range map[string]struct {
		call     func(*State)
		released bool
	}{
		"View":               {func(state *State) { state.View(fail) }, true},
		"Update":             {func(state *State) { state.Update(fail) }, true},
		"Replace":            {func(state *State) { state.Replace(fsm.New(), func() { fail(nil) }) }, true},
		"UpdateOrStayLocked": {func(state *State) { state.UpdateOrStayLocked(fail) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			state := NewState(fsm.New())
			defer func() {
				if recover() == nil {
					t.Error("the panic did not reach the caller")
				}
				released := state.mu.TryLock()
				if released != c.released {
					t.Errorf("lock released: %v, want %v", released, c.released)
				}
			}()
			c.call(state)
		})
	}
}

func TestStateCallbacksDoNotAllocate(t *testing.T) {
	state := NewState(fsm.New())
	allocations := testing.AllocsPerRun(100, func() {
		calls := 0
		state.View(func(*fsm.Machine) { calls++ })
		state.Update(func(*fsm.Machine) { calls++ })
	})
	if allocations != 0 {
		t.Errorf("got %v allocations, want 0", allocations)
	}
}
