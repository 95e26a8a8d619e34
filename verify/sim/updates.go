package sim

import (
	"fmt"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// updateCommand returns an update of random tasks, or a bulk update or retry of the tasks that
// match a filter.
func (c *client) updateCommand() *fsmpb.Command {
	env := c.env
	if env.chance(0.7) || (env.cfg.largeWorkKind > 0 && env.chance(0.9)) {
		return &fsmpb.Command{Kind: &fsmpb.Command_Update{Update: &fsmpb.Update{Tasks: c.randomTaskIDs(), Change: c.randomChange()}}}
	}
	sweep := &fsmpb.Sweep{What: c.randomFilter(), Action: uint32(fsm.SweepUpdate), Change: c.randomChange()}
	sweep.What.States = []uint32{uint32(fsm.Scheduled), uint32(fsm.Ready)}
	if env.cfg.largeWorkKind == 0 && env.countUnfinished() < maxBacklog && env.chance(0.5) {
		sweep.Action, sweep.Dependents = uint32(fsm.SweepRetry), env.chance(0.5)
		sweep.What.States = []uint32{uint32(fsm.Dead), uint32(fsm.Cancelled)}[:1+env.rng.IntN(2)]
		if group := c.randomRetryDead().GetGroup(); group != 0 && env.chance(0.3) {
			sweep.What = &fsmpb.TaskFilter{States: sweep.What.States, Group: group}
		}
		if env.chance(0.5) {
			sweep.Change = nil
		}
	} else if env.hasFeature(feature.WaitFilters) {
		c.selectByWaitReason(sweep.What)
	}
	return &fsmpb.Command{Kind: &fsmpb.Command_Sweep{Sweep: sweep}}
}

// selectByWaitReason often narrows a filter to the tasks that wait for the same reason as the newest
// Scheduled task of its queue, and for a retry also to the same error.
func (c *client) selectByWaitReason(f *fsmpb.TaskFilter) {
	for t := range c.env.table.Find(&fsmpb.TaskFilter{Queue: f.Queue, States: []uint32{uint32(fsm.Scheduled)}}, 0) {
		if t.ID%3 == 0 {
			return
		}
		f.ScheduledFor = uint32(t.ScheduledFor())
		if t.ScheduledFor() == fsm.ForRetry && t.ID%3 == 1 {
			f.Group = t.RetryGroup()
		}
		return
	}
}

// randomChange returns a change with random options.
func (c *client) randomChange() *fsmpb.Change {
	env, change := c.env, new(fsmpb.Change)
	if env.chance(0.4) {
		change.Queue = new(c.randomQueue())
	}
	if env.chance(0.4) {
		change.Priority = new(int32(env.rng.IntN(5) - 2))
	}
	if env.cfg.shortTimeouts && env.chance(0.2) {
		change.Timeout = new(100*millisecond + env.rng.Int64N(2*second))
	}
	if env.chance(0.3) {
		change.MaxAttempts = new(uint32(1 + env.rng.IntN(4)))
	}
	switch env.rng.IntN(6) {
	case 0:
		change.Delay = new(int64(0))
	case 1:
		change.Delay = new(env.rng.Int64N(4 * second))
	case 2:
		change.RunAt = env.now - second + env.rng.Int64N(4*second)
	case 3, 4:
		change.KeepStart = env.hasFeature(feature.KeptStarts)
	}
	return change
}

// randomRetryChange is randomChange for a retry, which may also change the payload.
func (c *client) randomRetryChange() *fsmpb.Change {
	change := c.randomChange()
	if c.env.chance(0.5) {
		change.Payload = fmt.Append(nil, c.env.rng.Uint32())
	}
	if change.Payload != nil && c.env.chance(0.3) {
		change.ContentType = new("text/plain")
	}
	return change
}

// addOpaqueContent gives a task a random payload and trace context, which the state machine only
// stores, measures or passes on.
func (env *simEnv) addOpaqueContent(s *fsmpb.TaskSpec) {
	if env.chance(0.3) {
		s.Payload, s.ContentType = fmt.Append(nil, env.rng.Uint32()), []string{"text/plain", fsm.SealedType}[env.rng.IntN(2)]
	}
	if env.chance(0.1) {
		s.Traceparent = fmt.Appendf(nil, "%025d", env.rng.Uint32())
		s.Tracestate = "k=v"
	}
}

// changeSettings periodically changes the queues' length limits and their default options for
// tasks.
func (env *simEnv) changeSettings() {
	env.every(6*second, func() {
		set := new(fsmpb.QueueSettings)
		if env.cfg.lengthLimits && env.hasFeature(feature.Updates) {
			set.MaxTasks = new(2 + env.rng.Uint64N(30))
			if env.cfg.workflowHeavy {
				set.MaxTasks = new(1 + env.rng.Uint64N(8))
			}
			if env.chance(0.5) {
				set.MaxBytes = new(env.rng.Uint64N(100) << env.rng.IntN(3))
			}
		}
		if env.cfg.defaults {
			set.Priority, set.MaxAttempts = new(int32(env.rng.IntN(3)-1)), new(uint32(1+env.rng.IntN(4)))
			set.BackoffBase, set.BackoffMax = new(env.rng.Int64N(second)), new(env.rng.Int64N(3*second))
			set.Timeout, set.Retain = new(2*second+env.rng.Int64N(minute)), new(env.rng.Int64N(minute))
			set.SelfFence = new(env.chance(0.5))
		}
		if env.cfg.lengthLimits || env.cfg.defaults {
			env.propose(setQueueCommand([]string{"a", "b"}[env.rng.IntN(2)], set), nil)
		}
	})
}

// undoCancellations periodically cancels a delayed task, and retries it with its original start
// time.
func (env *simEnv) undoCancellations() {
	if env.targetLevel < feature.KeptStarts {
		return
	}
	env.every(10*second, func() {
		if !env.hasFeature(feature.KeptStarts) {
			return
		}
		for t := range env.table.Find(&fsmpb.TaskFilter{States: []uint32{uint32(fsm.Scheduled)}}, 0) {
			ids := []uint64{t.ID}
			retry := &fsmpb.Retry{Tasks: ids, Change: &fsmpb.Change{KeepStart: true}}
			env.propose(&fsmpb.Command{Kind: &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: ids}}}, nil)
			env.propose(&fsmpb.Command{Kind: &fsmpb.Command_Retry{Retry: retry}}, nil)
			return
		}
	})
}
