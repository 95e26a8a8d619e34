package sim

import (
	"bytes"
	"strconv"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// maxTouched bounds the reads and writes of task records by one entry, apart from a share for each of its commands.
const maxTouched, touchedPerCommand = 8 * fsm.MaxTransitions, 16

// checkCost checks that the last entry has not taken time in proportion to the backlog (S36).
func checkCost(m *fsm.Machine, e *fsm.Entry) {
	if m.FeatureLevel() >= feature.Cascades && m.Touched() > maxTouched+touchedPerCommand*len(e.Commands) {
		failf("an entry has touched %d records (S36): %.200v", m.Touched(), e.Commands)
	}
}

// The workflow of playCascades: the root calls parts, and each part calls leaves.
const (
	treeParts, treeLeaves = 30, 1000
	treeLimit             = 400 // of a part's leaves
)

// tree plays a workflow that is too large for the model, on two tables, of which one is restored at times.
type tree struct {
	env    *simEnv
	tables [2]*fsm.Machine
	index  uint64
	now    int64
}

// playCascades stops, retries and moves a nested fan-out at random moments of the cascades that this causes.
func (env *simEnv) playCascades() {
	w := &tree{env: env, tables: [2]*fsm.Machine{fsm.New(), fsm.New()}, now: epoch}
	w.do(&fsmpb.Command{Kind: &fsmpb.Command_SetMember{SetMember: &fsmpb.SetMember{Name: "n1", Level: fsm.Level}}})
	w.do(&fsmpb.Command{Kind: &fsmpb.Command_Finalize{Finalize: &fsmpb.Finalize{Level: fsm.Level}}})
	w.do(&fsmpb.Command{Kind: &fsmpb.Command_OpenSession{OpenSession: &fsmpb.OpenSession{
		Worker: "w", Boot: "b", Slots: fsm.MaxSlots, Steps: true, Queues: []*fsmpb.QueueWeight{{Queue: "a", Weight: 1}, {Queue: "b", Weight: 1}},
	}}})
	spec := &fsmpb.TaskSpec{Queue: "a", Kind: "root", ConcurrencyKey: "k", Deadline: hour}
	root := w.do(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{spec}}}}).IDs
	w.work(1)
	w.work(treeParts)
	for round := range 5 {
		if round > 0 && env.chance(0.4) {
			w.now += hour // its deadline
			w.tick(1)
		} else {
			w.do(&fsmpb.Command{Kind: &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: root}}})
		}
		if n := w.work(100); n > 0 {
			failf("%d tasks of a workflow start after it has ended (S14)", n)
		}
		w.tick(env.rng.IntN(25))
		w.do(&fsmpb.Command{Kind: &fsmpb.Command_Retry{Retry: &fsmpb.Retry{Tasks: root}}})
		for range 1 + env.rng.IntN(4) {
			w.work(100)
			w.tick(env.rng.IntN(10))
		}
		move := &fsmpb.Change{Queue: new([]string{"b", "a"}[round%2])}
		w.do(&fsmpb.Command{Kind: &fsmpb.Command_Update{Update: &fsmpb.Update{Tasks: root, Change: move}}})
	}
	for w.work(1000) > 0 || w.tables[0].HasUnfinished() {
		w.tick(1)
	}
	if n := w.tables[0].Count(&fsmpb.TaskFilter{States: []uint32{uint32(fsm.Succeeded)}}); n != 1+treeParts*(1+treeLeaves) {
		failf("%d tasks of a large workflow have succeeded, want all (L1)", n)
	}
	env.cover["large workflow resumed"]++
}

func (w *tree) do(c *fsmpb.Command) (r fsm.Result) {
	w.index, w.now = w.index+1, w.now+millisecond
	e := &fsm.Entry{Header: fsm.Header{Level: 1, Term: 1, Now: w.now}, Commands: []*fsmpb.Command{c}}
	for _, m := range w.tables {
		r = m.Apply(w.index, 1, e).Results[0]
		checkCost(m, e)
	}
	if w.tables[0].Hash() != w.tables[1].Hash() {
		failf("entry %d of a large workflow: a restored table differs (C3)", w.index)
	}
	return r
}

func (w *tree) tick(n int) {
	for ; n > 0; n-- {
		w.do(&fsmpb.Command{Kind: &fsmpb.Command_Tick{Tick: new(fsmpb.Tick)}})
		if w.tables[0].HasUnfinished() && w.env.chance(0.05) {
			var err error
			if w.tables[1], err = fsm.Restore(bytes.NewReader(snapshot(w.tables[0]))); err != nil {
				failf("restore a large workflow: %v (C3)", err)
			}
		}
	}
}

// work runs the handlers of at most n tasks, and returns how many.
func (w *tree) work(n uint32) int {
	tasks := w.do(&fsmpb.Command{Kind: &fsmpb.Command_Assign{Assign: &fsmpb.Assign{Session: 1, N: n}}}).Tasks
	done, running := &fsmpb.Complete{Worker: "w", Boot: "b"}, make(map[uint64]int)
	for _, t := range tasks {
		if running[t.Extras.Follows]++; running[t.Extras.Follows] > treeLimit {
			failf("task %d starts beyond the limit of its fan-out (S37)", t.ID)
		}
		kind, calls := "leaf", map[string]int{"root": treeParts, "part": treeLeaves}[t.Kind]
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
				Kind: uint32(fsm.StepCall), Name: strconv.Itoa(i), Group: "g", Limit: treeLimit, Call: &fsmpb.TaskSpec{Queue: "a", Kind: kind},
			})
		}
		w.do(&fsmpb.Command{Kind: &fsmpb.Command_Fail{Fail: &fsmpb.Fail{Worker: "w", Boot: "b", Items: []*fsmpb.Failure{f}}}})
	}
	w.do(&fsmpb.Command{Kind: &fsmpb.Command_Complete{Complete: done}})
	return len(tasks)
}
