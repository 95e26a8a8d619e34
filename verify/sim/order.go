package sim

import (
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

func setQueueCommand(name string, set *fsmpb.QueueSettings, unset ...uint32) *fsmpb.Command {
	return &fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: name, Settings: set, Unset: unset}}}
}

// changeOrdering periodically makes a queue ordered, strictly ordered or unordered, regardless of
// the tasks in it.
func (env *simEnv) changeOrdering() {
	if !env.cfg.ordered {
		return
	}
	change := func() {
		if !env.hasFeature(feature.OrderedQueues) {
			return
		}
		set := &fsmpb.QueueSettings{Ordered: new([]uint32{0, 1, 1, 2, 2}[env.rng.IntN(5)])}
		if env.chance(0.9) {
			set.MaxRunningPerKey = new(uint32(1))
		}
		env.propose(setQueueCommand([]string{"a", "b"}[env.rng.IntN(2)], set), nil)
	}
	env.after(second, change)
	env.every(5*second, change)
}

// unblockKeys deletes the dead tasks that block keys, as an operator would. Tasks can also deadlock
// across several keys, or through dependencies from before their queue became ordered. As a last
// resort, disableOrder therefore makes the queues unordered.
func (env *simEnv) unblockKeys(disableOrder bool) {
	for q := range env.table.QueuesAfter("") {
		if disableOrder && q.Settings.GetOrdered() != 0 {
			env.cover["order given up"]++
			env.propose(setQueueCommand(q.Name, &fsmpb.QueueSettings{Ordered: new(uint32(0))}), nil)
		}
		for _, k := range env.table.Presence().BlockedKeys(q.Name, int(q.BlockedKeys)) {
			if k.First.State == fsm.Dead {
				env.propose(&fsmpb.Command{Kind: &fsmpb.Command_Delete{Delete: &fsmpb.Delete{Tasks: []uint64{k.First.ID}}}}, nil)
			}
		}
	}
}

// compareOrder compares the user-visible state of ordered queues with the model.
func (env *simEnv) compareOrder() {
	if !env.cfg.ordered {
		return
	}
	want := env.model.Behind()
	env.cover["waited behind its key"] += uint64(len(want))
	for t := range env.table.TasksBefore(0) {
		if have := env.table.WaitsBehind(t); have != want[t.ID] {
			failf("entry %d: task %d waits behind task %d, the model says %d (S27)", env.index, t.ID, have, want[t.ID])
		}
	}
	for q := range env.table.QueuesAfter("") {
		failed, dead := env.model.BlockedKeys(q.Name)
		if q.BlockedKeys != failed || q.DeadKeys != dead {
			failf("entry %d: queue %s has %d blocked and %d dead keys, the model says %d and %d", env.index, q.Name, q.BlockedKeys, q.DeadKeys, failed, dead)
		}
		env.cover["key blocked by a dead task"] += uint64(dead)
	}
}

// coverOrder records the coverage of ordering, debounced versions and updates.
func (env *simEnv) coverOrder(e fsm.Event) {
	switch t := e.Task; {
	case e.Kind == fsm.TaskAssigned && t.Extras != nil && t.Extras.Nested:
		env.cover["started in its caller's turn"]++
	case e.Kind == fsm.TaskFinished && t.Reason == fsm.ReasonReplaced && e.Cause == fsm.CauseCancelled:
		env.cover["older version cancelled"]++
	case e.Kind == fsm.TaskFinished && t.Reason == fsm.ReasonReplaced:
		env.cover["older version cancelled after its attempt"]++
	case e.Changed&fsm.ChangedPayload != 0:
		env.cover["retried with another payload"]++
	case e.Changed&fsm.ChangedQueue != 0:
		env.cover["moved to another queue"]++
	}
}
