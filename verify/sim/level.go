package sim

import (
	"fmt"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// scheduleUpgrade raises the feature level to targetLevel, either immediately as in a new cluster,
// or during the run as at the end of an upgrade. Most upgrades start from the previous level.
func (env *simEnv) scheduleUpgrade() {
	if env.cfg.oldLevel {
		return
	}
	after := int64(0)
	if env.chance(0.5) {
		after = env.rng.Int64N(env.cfg.duration)
	}
	if after%4 != 0 {
		env.after(after/8, func() { env.finalize(env.targetLevel - 1) })
	}
	env.after(after, func() { env.finalize(env.targetLevel) })
}

func (env *simEnv) finalize(level uint32) {
	if env.hasFeature(uint16(level)) {
		return
	}
	env.propose(&fsmpb.Command{Kind: &fsmpb.Command_SetMember{SetMember: &fsmpb.SetMember{Name: "n1", ServerId: "n1/1", Level: level}}}, nil)
	env.propose(&fsmpb.Command{Kind: &fsmpb.Command_Finalize{Finalize: &fsmpb.Finalize{Level: level}}}, nil)
	// Try again later, because the commands are lost if the leader crashes.
	env.after(5*second, func() { env.finalize(level) })
}

// upgradeToLevel2 raises the feature level to 2. It usually does so at the start, like a new
// cluster, and otherwise later, like an upgraded one.
func (env *simEnv) upgradeToLevel2() {
	raise := func() {
		if !env.atLevel2() {
			env.propose(&fsmpb.Command{Kind: &fsmpb.Command_SetMember{SetMember: &fsmpb.SetMember{Name: "n1", Level: 2}}}, nil)
			env.propose(&fsmpb.Command{Kind: &fsmpb.Command_Finalize{Finalize: &fsmpb.Finalize{Level: 2}}}, nil)
		}
	}
	if env.chance(0.8) {
		raise()
	}
	env.every(20*second, raise)
}

// toggleTLSOnly periodically turns on and off the cluster's setting to accept only TLS connections
// (its lock).
func (env *simEnv) toggleTLSOnly() {
	locked := false
	env.every(25*second, func() {
		if env.atLevel2() {
			locked = !locked
			env.propose(&fsmpb.Command{Kind: &fsmpb.Command_SetLock{SetLock: &fsmpb.SetLock{Locked: locked}}}, nil)
		}
	})
}

// changeRetention periodically changes the cluster-wide limit on records, and turns the archive on
// and off.
func (env *simEnv) changeRetention() {
	env.every(15*second, func() {
		if env.atLevel2() {
			count := uint64(env.rng.IntN(100) * env.rng.IntN(4)) // 0: the default
			env.propose(&fsmpb.Command{Kind: &fsmpb.Command_SetRetention{SetRetention: &fsmpb.SetRetention{Count: count}}}, nil)
		}
		if env.hasFeature(feature.Archive) {
			set := &fsmpb.SetArchive{Retain: int64(env.rng.IntN(3)) * fsm.Hour}
			env.propose(&fsmpb.Command{Kind: &fsmpb.Command_SetArchive{SetArchive: set}}, nil)
		}
	})
}

// changeShares periodically turns fair sharing among concurrency keys on or off, with new weights.
// It also sets a rate limit per key if the queue has none.
func (env *simEnv) changeShares() {
	env.every(10*second, func() {
		if !env.cfg.shares || !env.atLevel2() {
			return
		}
		queue := []string{"a", "b"}[env.rng.IntN(2)]
		set := &fsmpb.QueueSettings{
			Share: new(env.chance(0.8)), MaxRunningPerKey: new(uint32(1 + env.rng.IntN(6))),
			Weights: map[string]uint32{"x": uint32(1 + env.rng.IntN(4)), "": uint32(1 + env.rng.IntN(2))},
		}
		if env.cfg.ordered && env.chance(0.8) {
			set.MaxRunningPerKey = nil
		}
		if q := env.table.Queue(queue); env.cfg.limits && q != nil && q.Settings.RatePerKey == nil {
			set.RatePerKey = &fsmpb.RateLimit{Tokens: uint32(2 + env.rng.IntN(3)*2), Period: 12 * second, Burst: uint32(1 + env.rng.IntN(5))}
		}
		env.propose(&fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: queue, Settings: set}}}, nil)
	})
}

// hasFeature reports whether the feature level allows the commands of a feature.
func (env *simEnv) hasFeature(level uint16) bool { return env.table.FeatureLevel() >= level }

// atLevel2 reports whether commands of feature level 2 may be proposed.
func (env *simEnv) atLevel2() bool { return env.table.FeatureLevel() >= 2 }

// retryCommand returns a retry of random tasks.
func (c *client) retryCommand() *fsmpb.Command {
	r := &fsmpb.Retry{Tasks: c.randomTaskIDs()}
	if c.env.atLevel2() {
		r.Dependents, r.AtOnce = c.env.chance(0.5), c.env.chance(0.2)
	}
	if c.env.hasFeature(feature.Updates) && c.env.cfg.updateRate > 0 && c.env.chance(0.5) {
		r.Change = c.randomRetryChange()
	}
	return &fsmpb.Command{Kind: &fsmpb.Command_Retry{Retry: r}}
}

// createOrDeleteQueue returns a command that creates an unused queue, or deletes a queue.
func (c *client) createOrDeleteQueue() *fsmpb.Command {
	name := fmt.Sprintf("q%d", c.env.rng.IntN(4))
	if !c.env.atLevel2() || c.env.chance(0.5) {
		return &fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: name}}}
	}
	if c.env.chance(0.3) {
		name = c.randomQueue()
	}
	return &fsmpb.Command{Kind: &fsmpb.Command_DeleteQueue{DeleteQueue: &fsmpb.DeleteQueue{Queue: name, Records: c.env.chance(0.7)}}}
}

// coverFeatureLevel2 records the coverage of situations that exist from feature level 2 on.
func (env *simEnv) coverFeatureLevel2(e fsm.Event, c *fsmpb.Command) {
	env.coverRuns(e, c)
	env.coverFeatureLevel8(e, c)
	switch {
	case e.Kind == fsm.TaskTrimmed && e.Trim == fsm.TrimCount:
		if q := env.table.Queue(e.Task.Queue); q != nil && q.Settings.RetainCount == nil {
			env.cover["record removed over all queues"]++
		}
	case e.Kind == fsm.QueueRemoved && c.GetDeleteQueue() == nil:
		env.cover["idle queue removed"]++
	case e.Kind == fsm.TaskScheduled && e.Cause == fsm.CauseNone && c.GetRetry().GetDependents():
		env.cover["dependent retried"]++
	case e.Kind == fsm.TaskScheduled && e.Cause == fsm.CauseNone && c.GetRetryDead().GetDependents():
		env.cover["dependent retried in bulk"]++
	case e.Kind == fsm.ScheduleChanged && c.GetSetSchedule() != nil:
		if s := env.table.Schedule(e.Name); s != nil && s.Paused && !c.GetSetSchedule().GetPaused() {
			env.cover["schedule replaced during a pause"]++
		}
	}
}
