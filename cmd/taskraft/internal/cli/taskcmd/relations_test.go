package taskcmd

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func TestRelationsIncludeEveryAncestor(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const count = 12
		var descends [count + 1][count + 1]bool
		r := make(taskRelations)
		for id := uint64(1); id <= count; id++ {
			task := &taskraftv1.Task{Id: id, Spec: new(taskraftv1.TaskSpec), Caller: rapid.Uint64Range(0, id-1).Draw(t, "caller")}
			if id > 1 {
				task.Spec.After = rapid.SliceOfN(rapid.Uint64Range(1, id-1), 0, 2).Draw(t, "after")
			}
			for _, parent := range append([]uint64{task.Caller}, task.Spec.After...) {
				descends[id][parent] = true
				for ancestor, is := range descends[parent] {
					descends[id][ancestor] = descends[id][ancestor] || is
				}
			}
			if rapid.Bool().Draw(t, "named") {
				r.add(task)
			}
		}
		for x := range r {
			for y := range r {
				if (descends[x][y] || descends[y][x]) && !r.mayDescend(x, y) {
					t.Errorf("tasks %d and %d count as unrelated", x, y)
				}
			}
		}
	})
}

func TestOnlyRelatedTasksKeepTheirOrder(t *testing.T) {
	r := make(taskRelations)
	for i, spec := range []*taskraftv1.TaskSpec{
		{},
		{After: []uint64{1}},
		{After: []uint64{1}},
		{},
		{After: []uint64{4}},
		{ConcurrencyKey: "a"},
		{ConcurrencyKey: "a", UniqueKey: "u"},
		{ConcurrencyKey: "b", UniqueKey: "u"},
	} {
		r.add(&taskraftv1.Task{Id: uint64(i + 1), Spec: spec})
	}
	for pair, want := range map[[2]uint64]bool{
		{1, 2}: true, {2, 3}: false, {5, 1}: false, {5, 4}: true, {1, 4}: false, {6, 7}: true, {7, 8}: true, {6, 8}: false, {1, 99}: true,
	} {
		if got := r.mayInteract(pair[0], pair[1]); got != want {
			t.Errorf("tasks %v: got %v", pair, got)
		}
	}
	for id, want := range map[uint64]bool{1: false, 2: true, 6: true, 8: true, 99: true} {
		if got := r.mayHaveLinks(id); got != want {
			t.Errorf("task %d may have links: got %v", id, got)
		}
	}
}
