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

// maxTouched bounds the reads and writes of task records by one entry, apart from a share for each of its commands.
const maxTouched, touchedPerCommand = 8 * fsm.MaxTransitions, 16

// checkCost checks that the last entry has not taken time in proportion to the backlog (S36).
func checkCost(m *fsm.Machine, e *fsm.Entry) {
	if m.FeatureLevel() >= feature.Cascades && m.TaskAccesses() > maxTouched+touchedPerCommand*len(e.Commands) {
		failf("an entry has touched %d records (S36): %.200v", m.TaskAccesses(), e.Commands)
	}
}

// treeShape is the workflow of playCascades: the root calls parts, and each part calls leaves.
type treeShape struct {
	parts, leaves int
	limit         uint32 // of each fan-out
}

// The large tree exceeds an entry by itself, and is too large for the model. The cascades of the small one span
// entries because these are nearly full.
var largeTree, smallTree = treeShape{30, 1000, 400}, treeShape{4, 8, 3}

const smallTreeEvery = 50 // seeds

// tree plays a workflow on two tables, of which one is restored at times.
type tree struct {
	treeShape
	env    *simEnv
	tables [2]*fsm.Machine
	model  *model.Machine // nil for the large tree
	filler uint64         // a task that is updated only to use up an entry's budget
	index  uint64
	now    int64
}

// playCascades stops, retries and moves a nested fan-out at random moments of the cascades that this causes.
func (env *simEnv) playCascades(shape treeShape) {
	w := &tree{treeShape: shape, env: env, tables: [2]*fsm.Machine{fsm.New(), fsm.New()}, now: epoch}
	if shape == smallTree {
		w.model = model.New()
	}
	w.do(&fsmpb.Command{Kind: &fsmpb.Command_SetMember{SetMember: &fsmpb.SetMember{Name: "n1", Level: fsm.Level}}})
	w.do(&fsmpb.Command{Kind: &fsmpb.Command_Finalize{Finalize: &fsmpb.Finalize{Level: fsm.Level}}})
	w.do(&fsmpb.Command{Kind: &fsmpb.Command_OpenSession{OpenSession: &fsmpb.OpenSession{
		Worker: "w", Boot: "b", Slots: fsm.MaxSlots, Steps: true, Queues: []*fsmpb.QueueWeight{{Queue: "a", Weight: 1}, {Queue: "b", Weight: 1}},
	}}})
	w.filler = w.do(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{{Queue: "filler"}}}}}).IDs[0]
	spec := &fsmpb.TaskSpec{Queue: "a", Kind: "root", ConcurrencyKey: "k", Deadline: hour}
	root := w.do(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{spec}}}}).IDs
	w.work(1)
	w.work(uint32(w.parts))
	for round := range 5 {
		if round > 0 && env.chance(0.4) {
			w.now += hour // its deadline
			w.doLate(&fsmpb.Command{Kind: &fsmpb.Command_Tick{Tick: new(fsmpb.Tick)}})
		} else {
			w.doLate(&fsmpb.Command{Kind: &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: root}}})
		}
		if (w.model == nil || env.chance(0.3)) && w.work(100) > 0 { // this can complete a small cascade
			failf("tasks of a workflow start after it has ended (S14)")
		}
		w.tick(env.rng.IntN(25))
		w.do(&fsmpb.Command{Kind: &fsmpb.Command_Retry{Retry: &fsmpb.Retry{Tasks: root}}})
		for range 1 + env.rng.IntN(4) {
			w.work(uint32(1 + w.leaves/10))
			w.tick(env.rng.IntN(10))
		}
		move := &fsmpb.Change{Queue: new([]string{"b", "a"}[round%2])}
		w.doLate(&fsmpb.Command{Kind: &fsmpb.Command_Update{Update: &fsmpb.Update{Tasks: root, Change: move}}})
	}
	for w.work(1000) > 0 || w.tables[0].HasPendingWork() {
		w.tick(1)
	}
	if n := w.tables[0].Count(&fsmpb.TaskFilter{States: []uint32{uint32(fsm.Succeeded)}}); int(n) != 1+w.parts*(1+w.leaves) {
		failf("%d tasks of a workflow have succeeded, want all (L1)", n)
	}
	if shape == largeTree {
		env.cover["large workflow resumed"]++
	}
}

// do applies an entry, and returns the result of its last command.
func (w *tree) do(commands ...*fsmpb.Command) (r fsm.Result) {
	w.index, w.now = w.index+1, w.now+millisecond
	e := &fsm.Entry{Header: fsm.Header{Level: 1, Term: 1, Now: w.now}, Commands: commands}
	for _, m := range w.tables {
		r = m.Apply(w.index, 1, e).Results[len(commands)-1]
		checkCost(m, e)
	}
	if w.tables[0].Hash() != w.tables[1].Hash() {
		failf("entry %d of a workflow: a restored table differs (C3)", w.index)
	}
	if w.model != nil {
		w.compare(e)
	}
	return r
}

// doLate is do in an entry that has little of its budget left, if the tree is small.
func (w *tree) doLate(commands ...*fsmpb.Command) fsm.Result {
	if w.model == nil {
		return w.do(commands...)
	}
	w.do(&fsmpb.Command{Kind: &fsmpb.Command_Cancel{Cancel: new(fsmpb.Cancel)}}) // else places that are left could take the rest
	fill := &fsmpb.Update{Tasks: slices.Repeat([]uint64{w.filler}, fsm.MaxTransitions-1-w.env.rng.IntN(8)), Change: new(fsmpb.Change)}
	return w.do(slices.Insert(commands, 0, &fsmpb.Command{Kind: &fsmpb.Command_Update{Update: fill}})...)
}

// compare applies an entry to the model, which learns only how far its cascades have got.
func (w *tree) compare(e *fsm.Entry) {
	data, err := fsm.EncodeEntry(nil, e)
	if err != nil {
		failf("encode: %v", err)
	}
	m := w.tables[0]
	w.model.FollowCascades(m.CascadeProgress())
	want, err := w.model.Apply(w.index, 1, data)
	if err != nil {
		failf("model of a workflow: %v", err)
	}
	if m.HasPendingWork() != (len(want.Left) > 0) {
		failf("entry %d of a workflow leaves work: %t; the model leaves %v (S36)", w.index, m.HasPendingWork(), want.Left)
	}
	for _, what := range want.Left {
		w.env.cover["left to ticks: "+what]++
	}
	for t := range m.TasksBefore(0) {
		known, _ := w.model.Task(t.ID)
		if diff := model.DiffTask(taskOf(t), known); diff != "" {
			failf("entry %d of a workflow: task %d: %s", w.index, t.ID, diff)
		}
	}
}

func (w *tree) tick(n int) {
	for ; n > 0; n-- {
		tick := new(fsmpb.Tick)
		if w.model != nil {
			tick.Most = 1 + w.env.rng.Uint32N(3)
		}
		w.do(&fsmpb.Command{Kind: &fsmpb.Command_Tick{Tick: tick}})
		if w.tables[0].HasPendingWork() && w.env.chance(0.05) {
			var err error
			if w.tables[1], err = fsm.Restore(bytes.NewReader(snapshot(w.tables[0]))); err != nil {
				failf("restore a workflow: %v (C3)", err)
			}
		}
	}
}

// work runs the handlers of at most n tasks, and returns how many.
func (w *tree) work(n uint32) int {
	do := w.do
	if n == 1 && !w.tables[0].HasPendingWork() { // the start of a retried caller begins a cascade
		do = w.doLate
	}
	tasks := do(&fsmpb.Command{Kind: &fsmpb.Command_Assign{Assign: &fsmpb.Assign{Session: 1, N: n}}}).Tasks
	done, running := &fsmpb.Complete{Worker: "w", Boot: "b"}, make(map[uint64]uint32)
	for _, t := range tasks {
		if running[t.Extras.Follows]++; running[t.Extras.Follows] > w.limit {
			failf("task %d starts beyond the limit of its fan-out (S37)", t.ID)
		}
		kind, calls := "leaf", map[string]int{"root": w.parts, "part": w.leaves}[t.Kind]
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
				Kind: uint32(fsm.StepCall), Name: strconv.Itoa(i), Group: "g", Limit: w.limit, Call: &fsmpb.TaskSpec{Queue: "a", Kind: kind},
			})
		}
		w.do(&fsmpb.Command{Kind: &fsmpb.Command_Fail{Fail: &fsmpb.Fail{Worker: "w", Boot: "b", Items: []*fsmpb.Failure{f}}}})
	}
	w.do(&fsmpb.Command{Kind: &fsmpb.Command_Complete{Complete: done}})
	return len(tasks)
}
