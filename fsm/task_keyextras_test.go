package fsm

import (
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Tasks whose only extra is the same concurrency key share one TaskExtras, also if one has
// finished, and after a restore. A task with further extras has its own.
func TestTasksShareExtras(t *testing.T) {
	w := newTestMachine(t)
	w.do(openCmd(&fsmpb.OpenSession{Worker: "w", Boot: "a", Slots: 9, Queues: []*fsmpb.QueueWeight{{Queue: "q"}}}))
	w.do(submitCmd(&fsmpb.TaskSpec{Queue: "q", ConcurrencyKey: "k"}))
	started := w.do(assignCmd(1, 1)).Tasks[0]
	w.do(completeCmd("w", &fsmpb.Completion{Task: started.ID, Fence: started.Fence}))
	w.do(submitCmd(&fsmpb.TaskSpec{Queue: "q", ConcurrencyKey: "k"}, &fsmpb.TaskSpec{Queue: "r", ConcurrencyKey: "k"}))
	w.do(submitCmd(&fsmpb.TaskSpec{Queue: "q", ConcurrencyKey: "k", Labels: []*fsmpb.Label{{Key: "a"}}}, &fsmpb.TaskSpec{Queue: "q"}))
	for name, m := range map[string]*Machine{"kept": w.m, "restored": mustRestore(t, snapshotBytes(t, w.m))} {
		x := make([]*TaskExtras, 6)
		for id := range x[1:] {
			task, _ := m.tasks.Get(uint64(id + 1))
			x[id+1] = task.Extras
		}
		if x[1] == nil || x[2] != x[1] || x[3] != x[1] || x[4] == x[1] || x[5] != nil {
			t.Errorf("%s: tasks with one key have the extras %p", name, x[1:])
		}
	}
}
