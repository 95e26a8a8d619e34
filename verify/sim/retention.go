package sim

import (
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// changeDeadRetention periodically changes a queue's retention period and count for dead letters,
// its archive settings and its idempotency window.
func (env *simEnv) changeDeadRetention() {
	env.every(12*second, func() {
		if !env.hasFeature(feature.DeadRetention) || !env.cfg.smallRetention {
			return
		}
		set := &fsmpb.QueueSettings{RetainDead: new(env.rng.Int64N(40 * second)), RetainDeadCount: new(env.rng.Uint64N(12))}
		if env.hasFeature(feature.Archive) {
			set.Archive, set.ArchivePayloads = new(uint32(*set.RetainDead%3)), new(*set.RetainDead%2 == 0)
		}
		if env.hasFeature(feature.KeyWindows) {
			windows := []int64{millisecond, second, 1 + *set.RetainDead, 48 * hour}
			set.IdempotencyWindow = &windows[*set.RetainDeadCount%4]
		}
		if env.hasFeature(feature.StopGraces) {
			set.StopGrace = new(second + *set.RetainDead/2)
		}
		queue := []string{"a", "b"}[env.rng.IntN(2)]
		env.propose(&fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: queue, Settings: set}}}, nil)
	})
}

// ageRecords lets weeks pass after the last task has finished, so that every age limit takes
// effect. Records may retain each other for a retry, but none may stay forever.
func (env *simEnv) ageRecords() {
	tick := &fsmpb.Command{Kind: &fsmpb.Command_Tick{Tick: new(fsmpb.Tick)}}
	ages := []int64{11 * minute, 25 * hour, 15 * 24 * hour, 15 * 24 * hour}
	// Also advance to just before and just after the 90 days for which users are retained.
	if len(env.model.Issuers()) > 0 {
		ages = append(ages, 58*24*hour, 24*hour)
	}
	for _, d := range ages {
		env.leader.baseTime += d
		// Removing a worker uses part of a tick's budget, but has no event. With thousands of
		// workers the model cannot tell where a tick stops, so the comparison waits until all ticks
		// are done.
		env.deferComparison = len(env.model.Workers()) >= fsm.MaxTransitions/2
		for due := env.table.NextDue(); due != 0 && due <= env.stateTime(); due = env.table.NextDue() {
			env.commit(fsm.Header{Level: 1, Term: env.leader.term, Now: env.stateTime()}, []proposal{{tick, nil}}, false)
		}
		env.deferComparison = false
		env.compareAll()
		env.compareBatches()
	}
	for s := range env.table.SchedulesAfter("") {
		failf("schedule %s is still dormant after a month", s.Name)
	}
	for t := range env.table.TasksBefore(0) {
		isStrict := fsm.Ordering(env.table.Queue(t.Queue).Settings.GetOrdered()) == fsm.OrderedStrictly
		if (isStrict && t.State == fsm.Dead) || fsm.IsDeadKeyHolder(t) {
			return // the task blocks its key until an operator acts, and retains its inputs
		}
	}
	for t := range env.table.TasksBefore(0) {
		failf("task %d is %v, and still has a record after a month", t.ID, t.State)
	}
	for b := range env.table.Blobs {
		failf("blob %v has outlived all tasks (S49)", b)
	}
}
