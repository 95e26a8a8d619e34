package fsmpb

import "slices"

// HasCallbacks reports whether the task has callbacks for any of its endings.
func (x *TaskSpec) HasCallbacks() bool {
	return len(x.GetOnSuccess())+len(x.GetOnDead())+len(x.GetFollowUp()) > 0
}

// Callbacks returns a new slice with the task's callbacks for all of its endings.
func (x *TaskSpec) Callbacks() []*TaskSpec {
	return slices.Concat(x.GetOnSuccess(), x.GetOnDead(), x.GetFollowUp())
}
