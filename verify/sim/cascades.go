package sim

import (
	"bytes"
	"slices"
	"strconv"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/verify/model"
)

// One entry may read and write at most maxRecordsPerEntry task records, plus extraRecordsPerCommand
// for each of its commands.
const maxRecordsPerEntry, extraRecordsPerCommand = 8 * fsm.MaxTransitions, 16

// checkCost checks that the cost of the last entry was not proportional to the backlog (S36).
func checkCost(m *fsm.Machine, e *fsm.Entry) {
	if m.FeatureLevel() >= feature.Cascades && m.TaskAccesses() > maxRecordsPerEntry+extraRecordsPerCommand*len(e.Commands) {
		failf("an entry has touched %d records (S36): %.200v", m.TaskAccesses(), e.Commands)
	}
}

// treeShape describes the workflow of runCascades. The root starts a number of parts, and each part
// starts a number of leaves.
type treeShape struct {
	parts, leaves int
	limit         uint32 // the concurrency limit of each fan-out
}

// largeTree and smallTree are two workflows in which a change of the root needs several log entries
// to reach all descendants. largeTree has more tasks than one entry may change, but is too large
// for the model. smallTree fits the model, and needs several entries only because other work nearly
// fills them.
var largeTree, smallTree = treeShape{30, 1000, 400}, treeShape{4, 8, 3}

// One in smallTreeSeedInterval seeds also runs a small nested workflow (smallTree), and compares it
// with the model.
const smallTreeSeedInterval = 50

// cascadeRun runs a workflow on two state machines, of which the second is sometimes restored from
// a snapshot.
type cascadeRun struct {
	treeShape
	env      *simEnv
	machines [2]*fsm.Machine
	model    *model.Machine // nil if the workflow is too large for the model
	filler   uint64         // a task that is updated only to use up an entry's budget
	index    uint64
	now      int64
}

// newCascadeRun returns empty state machines at the newest feature level.
func (env *simEnv) newCascadeRun(shape treeShape) *cascadeRun {
	run := &cascadeRun{treeShape: shape, env: env, machines: [2]*fsm.Machine{fsm.New(), fsm.New()}, now: epoch}
	if shape == smallTree {
		run.model = model.New()
	}
	run.apply(&fsmpb.Command{Kind: &fsmpb.Command_SetMember{SetMember: &fsmpb.SetMember{Name: "n1", Level: fsm.Level}}})
	run.apply(&fsmpb.Command{Kind: &fsmpb.Command_Finalize{Finalize: &fsmpb.Finalize{Level: fsm.Level}}})
	return run
}

// runCascades stops, retries and moves a nested fan-out, at random points during the cascades that
// these actions cause.
func (env *simEnv) runCascades(shape treeShape) {
	run := env.newCascadeRun(shape)
	run.apply(&fsmpb.Command{Kind: &fsmpb.Command_OpenSession{OpenSession: &fsmpb.OpenSession{
		Worker: "w", Boot: "b", Slots: fsm.MaxSlots, Steps: true, Queues: []*fsmpb.QueueWeight{{Queue: "a", Weight: 1}, {Queue: "b", Weight: 1}},
	}}})
	run.filler = run.apply(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{{Queue: "filler"}}}}}).IDs[0]
	spec := &fsmpb.TaskSpec{Queue: "a", Kind: "root", ConcurrencyKey: "k", Deadline: hour}
	root := run.apply(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{spec}}}}).IDs
	run.runHandlers(1)
	run.runHandlers(uint32(run.parts))
	for round := range 5 {
		if round > 0 && env.chance(0.4) {
			run.now += hour // pass the root's deadline
			run.applyInFullEntry(&fsmpb.Command{Kind: &fsmpb.Command_Tick{Tick: new(fsmpb.Tick)}})
		} else {
			run.applyInFullEntry(&fsmpb.Command{Kind: &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: root}}})
		}
		// Check that no task starts. That is done only sometimes for the small workflow, because
		// the attempt to start tasks can complete the cancellation of all its descendants.
		if (run.model == nil || env.chance(0.3)) && run.runHandlers(100) > 0 {
			failf("tasks of a workflow start after it has ended (S14)")
		}
		run.tick(env.rng.IntN(25))
		run.apply(&fsmpb.Command{Kind: &fsmpb.Command_Retry{Retry: &fsmpb.Retry{Tasks: root}}})
		for range 1 + env.rng.IntN(4) {
			run.runHandlers(uint32(1 + run.leaves/10))
			run.tick(env.rng.IntN(10))
		}
		move := &fsmpb.Change{Queue: new([]string{"b", "a"}[round%2])}
		run.applyInFullEntry(&fsmpb.Command{Kind: &fsmpb.Command_Update{Update: &fsmpb.Update{Tasks: root, Change: move}}})
	}
	for run.runHandlers(1000) > 0 || run.machines[0].HasPendingWork() {
		run.tick(1)
	}
	if n := run.machines[0].Count(&fsmpb.TaskFilter{States: []uint32{uint32(fsm.Succeeded)}}); int(n) != 1+run.parts*(1+run.leaves) {
		failf("%d tasks of a workflow have succeeded, want all (L1)", n)
	}
	if shape == largeTree {
		env.cover["large workflow resumed"]++
	}
}

// apply applies an entry, and returns the result of its last command.
func (run *cascadeRun) apply(commands ...*fsmpb.Command) (r fsm.Result) {
	run.index, run.now = run.index+1, run.now+millisecond
	e := &fsm.Entry{Level: 1, Term: 1, Now: run.now, Commands: commands}
	for _, m := range run.machines {
		r = m.Apply(run.index, 1, e).Results[len(commands)-1]
		checkCost(m, e)
	}
	if run.machines[0].Hash() != run.machines[1].Hash() {
		failf("entry %d of a workflow: a restored table differs (C3)", run.index)
	}
	if run.model != nil {
		run.compare(e)
	}
	return r
}

// applyInFullEntry applies commands in one log entry, and returns the result of the last. For the
// small workflow, it first uses up most of the task changes that the entry may make, so that the
// commands' effects spill over into later entries.
func (run *cascadeRun) applyInFullEntry(commands ...*fsmpb.Command) fsm.Result {
	if run.model == nil {
		return run.apply(commands...)
	}
	// First apply an entry that only finishes the pending admissions of child tasks to their
	// fan-outs. They could otherwise use up the changes that are left for the commands.
	run.apply(&fsmpb.Command{Kind: &fsmpb.Command_Cancel{Cancel: new(fsmpb.Cancel)}})
	fill := &fsmpb.Update{Tasks: slices.Repeat([]uint64{run.filler}, fsm.MaxTransitions-1-run.env.rng.IntN(8)), Change: new(fsmpb.Change)}
	return run.apply(slices.Insert(commands, 0, &fsmpb.Command{Kind: &fsmpb.Command_Update{Update: fill}})...)
}

// compare applies an entry to the model, and compares all tasks. The model is told only how many
// child tasks the real state machine has processed in the entry.
func (run *cascadeRun) compare(e *fsm.Entry) {
	data, err := fsm.EncodeEntry(nil, e)
	if err != nil {
		failf("encode: %v", err)
	}
	m := run.machines[0]
	run.model.FollowCascades(m.CascadeProgress())
	want, err := run.model.Apply(run.index, 1, data)
	if err != nil {
		failf("model of a workflow: %v", err)
	}
	if m.HasPendingWork() != (len(want.Left) > 0) {
		failf("entry %d of a workflow leaves work: %t; the model leaves %v (S36)", run.index, m.HasPendingWork(), want.Left)
	}
	for _, work := range want.Left {
		run.env.cover["left to ticks: "+work]++
	}
	for t := range m.TasksBefore(0) {
		expected, _ := run.model.Task(t.ID)
		if diff := model.DiffTask(toModelTask(t), expected); diff != "" {
			failf("entry %d of a workflow: task %d: %s", run.index, t.ID, diff)
		}
	}
}

func (run *cascadeRun) tick(n int) {
	for ; n > 0; n-- {
		tick := new(fsmpb.Tick)
		if run.model != nil {
			tick.Most = 1 + run.env.rng.Uint32N(3)
		}
		run.apply(&fsmpb.Command{Kind: &fsmpb.Command_Tick{Tick: tick}})
		if run.machines[0].HasPendingWork() && run.env.chance(0.05) {
			var err error
			if run.machines[1], err = fsm.Restore(bytes.NewReader(snapshot(run.machines[0]))); err != nil {
				failf("restore a workflow: %v (C3)", err)
			}
		}
	}
}

// runHandlers runs the handlers of at most n tasks, and returns their number.
func (run *cascadeRun) runHandlers(n uint32) int {
	apply := run.apply
	// The start of a retried parent resumes all its descendants, so make that work span entries
	// too.
	if n == 1 && !run.machines[0].HasPendingWork() {
		apply = run.applyInFullEntry
	}
	tasks := apply(&fsmpb.Command{Kind: &fsmpb.Command_Assign{Assign: &fsmpb.Assign{Session: 1, N: n}}}).Tasks
	done := &fsmpb.Complete{Worker: "w", Boot: "b"}
	running := make(map[uint64]uint32)
	for _, t := range tasks {
		running[t.Extras.Follows]++
		if running[t.Extras.Follows] > run.limit {
			failf("task %d starts beyond the limit of its fan-out (S37)", t.ID)
		}
		kind := "leaf"
		calls := map[string]int{"root": run.parts, "part": run.leaves}[t.Kind]
		if t.Kind == "root" {
			kind = "part"
		}
		if len(t.Steps().Done) == calls {
			done.Items = append(done.Items, &fsmpb.Completion{Task: t.ID, Fence: t.Fence})
			continue
		}
		f := &fsmpb.Failure{Task: t.ID, Fence: t.Fence, Suspend: new(fsmpb.Suspend)}
		for i := t.Steps().Len(); i < calls; i++ {
			f.Suspend.Start = append(f.Suspend.Start, &fsmpb.Park{
				Kind: uint32(fsm.StepCall), Name: strconv.Itoa(i), Group: "g", Limit: run.limit, Call: &fsmpb.TaskSpec{Queue: "a", Kind: kind},
			})
		}
		run.apply(&fsmpb.Command{Kind: &fsmpb.Command_Fail{Fail: &fsmpb.Fail{Worker: "w", Boot: "b", Items: []*fsmpb.Failure{f}}}})
	}
	run.apply(&fsmpb.Command{Kind: &fsmpb.Command_Complete{Complete: done}})
	return len(tasks)
}
