package sim

import (
	"slices"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/verify/model"
)

// changeLookup returns a function that reports how a command has changed a task. The function
// builds its index lazily, because the model calls it only for entries that may have left work to
// later ones.
func (env *simEnv) changeLookup(events []fsm.Event) func(command int, task uint64) (model.Change, bool) {
	type changeKey struct {
		command int
		task    uint64
	}
	var changes map[changeKey]model.Change
	return func(command int, task uint64) (model.Change, bool) {
		if changes == nil {
			changes = make(map[changeKey]model.Change)
			for i, e := range slices.Backward(events) {
				if e.Task != nil {
					key := changeKey{int(e.Command), e.Task.ID}
					c := changes[key]
					c.Order, c.Generation = i, max(c.Generation, e.Task.Generation)
					c.Stopped = c.Stopped || e.Kind == fsm.TaskStopping || (e.Kind == fsm.TaskFinished && e.Task.Reason != fsm.ReasonParent)
					c.Stopped = c.Stopped || isQueuedForCompensation(e)
					c.Started = c.Started || e.Kind == fsm.TaskAssigned
					c.Removed = c.Removed || e.Kind == fsm.TaskTrimmed
					if e.Kind == fsm.TaskFinished {
						c.Reason = e.Task.Reason
					}
					changes[key] = c
				}
			}
		}
		c, changed := changes[changeKey{command, task}]
		return c, changed || env.changedWithoutEvent(task)
	}
}

// changedWithoutEvent reports whether a task has a change that caused no event and that the model
// has not applied yet. That happens in four cases:
//   - A broadcast's per-worker task gets a new deadline.
//   - A delayed task stops waiting for its parents.
//   - A timer fires without waking its workflow. A later command of the entry may still wake it.
//   - A workflow that lacks capacity for its child tasks stops backing off.
func (env *simEnv) changedWithoutEvent(id uint64) bool {
	t, _ := env.table.Task(id)
	known, _ := env.model.Task(id)
	timer := known.NextTimer()
	switch {
	case t == nil || t.Extras == nil:
	case timer != 0 && !t.State.Terminal() && !slices.ContainsFunc(t.Steps().Waits, func(w *fsm.Wait) bool { return w.Until == timer }):
		return true
	case known.DeferralBackoffEnd() != 0 && t.Deferral().GetUntil() == 0:
		return true
	case t.Extras.Target != nil:
		return known.ID != 0 && t.Extras.Target.Until != known.Until
	case t.State == fsm.Scheduled && len(t.Extras.After) > 0 && !t.Extras.Waiting:
		return known.Waiting
	}
	return false
}
