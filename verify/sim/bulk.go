package sim

import (
	"slices"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/verify/model"
)

// bulkCommand returns either a bulk cancellation of the tasks that match a filter, or a bulk retry
// of dead tasks.
func (c *client) bulkCommand() *fsmpb.Command {
	if c.env.chance(0.5) {
		return &fsmpb.Command{Kind: &fsmpb.Command_RetryDead{RetryDead: c.randomRetryDead()}}
	}
	sweep := &fsmpb.Sweep{What: c.randomFilter(), Reason: []string{"", "swept"}[c.env.rng.IntN(2)]}
	sweep.Kill = c.env.hasFeature(feature.Compensations) && c.env.chance(0.3)
	return &fsmpb.Command{Kind: &fsmpb.Command_Sweep{Sweep: sweep}}
}

// randomFilter returns a filter that usually selects few tasks, because cancelled tasks exercise
// nothing else.
func (c *client) randomFilter() *fsmpb.TaskFilter {
	env := c.env
	f := &fsmpb.TaskFilter{Queue: c.randomQueue()}
	if env.chance(0.5) {
		f.States = []uint32{uint32(fsm.Scheduled), uint32(fsm.Ready)}
	}
	newest := uint64(1)
	if n := len(c.acked); n > 0 {
		newest = c.acked[n-1]
	}
	switch env.rng.IntN(7) {
	case 0:
		f.Queue = ""
		f.Worker = env.randomWorker().name
		f.States = nil
	case 1:
		f.First, f.Last = newest-min(newest, env.rng.Uint64N(8)), newest
	case 2:
		f.Labels = []*fsmpb.Label{{Key: "tenant", Value: "7"}}
	case 3:
		f.Queue, f.Batch = "", c.randomBatchID()
	case 4:
		f.Since, f.Until = env.stateTime()-env.rng.Int64N(second), env.stateTime()-env.rng.Int64N(second/2)
	case 5:
		f.Kind = "other"
	}
	return f
}

// randomRetryDead returns a bulk retry of the dead tasks of a queue, a kind or an error group.
func (c *client) randomRetryDead() *fsmpb.RetryDead {
	retry := &fsmpb.RetryDead{Queue: c.randomQueue(), Dependents: c.env.atLevel2() && c.env.chance(0.6)}
	if c.env.chance(0.3) {
		retry.Kind = new("k")
	}
	groups := slices.Collect(c.env.table.DeadGroups(new(fsmpb.RetryDead), 0))
	if len(groups) > 0 && c.env.chance(0.5) {
		retry.Queue, retry.Group = "", groups[c.env.rng.IntN(len(groups))].ID
	}
	return retry
}

// workerCommand returns an operator's command that drains, undrains or removes a worker.
func (c *client) workerCommand() *fsmpb.Command {
	env := c.env
	name := env.randomWorker().name
	if env.chance(0.05) {
		name = "nobody"
	}
	if env.chance(0.3) {
		return &fsmpb.Command{Kind: &fsmpb.Command_RemoveWorker{RemoveWorker: &fsmpb.RemoveWorker{Worker: name, Force: env.chance(0.6)}}}
	}
	return drainWorker(name, env.chance(0.55))
}

func drainWorker(name string, undo bool) *fsmpb.Command {
	return &fsmpb.Command{Kind: &fsmpb.Command_DrainWorker{DrainWorker: &fsmpb.DrainWorker{Worker: name, Undo: undo}}}
}

// undrainWorkers undoes the draining of every worker.
func (env *simEnv) undrainWorkers() {
	for w := range env.table.WorkersAfter("") {
		if w.Drained {
			env.propose(drainWorker(w.Name, true), nil)
		}
	}
}

// coverBulk records the coverage of bulk operations by filter (sweeps), and of bulk retries of dead
// tasks.
func (env *simEnv) coverBulk(c *fsmpb.Command, r model.Result) {
	switch {
	case r.Outcome != "ACCEPTED" || r.Count == 0:
	case c.GetSweep() != nil:
		env.cover["swept"]++
	case c.GetRetryDead() != nil:
		env.cover["retried in bulk"]++
		if left := env.table.DeadGroups(c.GetRetryDead(), 0); len(slices.Collect(left)) > 0 {
			env.cover["left dead by a bulk retry"]++
		}
	}
}

// compareSweeps compares every sweep with the model.
func (env *simEnv) compareSweeps() {
	have, want := slices.Collect(env.table.Sweeps()), env.model.Sweeps()
	if len(have) != len(want) {
		failf("entry %d: %d sweeps, the model has %d", env.index, len(have), len(want))
	}
	for i, s := range have {
		if diff := model.DiffSweep(toModelSweep(s), want[i]); diff != "" {
			failf("entry %d: sweep %d: %s (S14)", env.index, s.ID, diff)
		}
	}
}

// compareWorkers compares every worker's record with the model.
func (env *simEnv) compareWorkers() {
	names := env.model.Workers()
	n := 0
	for w := range env.table.WorkersAfter("") {
		n++
		if n > len(names) || names[n-1] != w.Name {
			failf("entry %d: worker %s, the model has %v", env.index, w.Name, names)
		}
		if diff := model.DiffWorker(toModelWorker(w), env.model.Worker(w.Name)); diff != "" {
			failf("entry %d: worker %s: %s", env.index, w.Name, diff)
		}
	}
	if n < len(names) {
		failf("entry %d: %d workers, the model has %v", env.index, n, names)
	}
}
