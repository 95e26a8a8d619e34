package fsm

import (
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// TestBroadcastInDeletedQueue checks that a queue stays if it receives a broadcast while its
// records are being removed, even if some targets have finished by then.
func TestBroadcastInDeletedQueue(t *testing.T) {
	w := newTestMachine(t)
	w.raiseLevel()
	for _, name := range []string{"w1", "w2"} {
		w.do(openCmd(&fsmpb.OpenSession{Worker: name, Boot: "a", Slots: MaxSlots, Queues: []*fsmpb.QueueWeight{{Queue: "bench"}}}))
	}
	run := func() {
		var items []*fsmpb.Completion
		for _, task := range w.do(assignCmd(1, MaxSlots)).Tasks {
			items = append(items, &fsmpb.Completion{Task: task.ID, Fence: task.Fence})
		}
		w.do(completeCmd("w1/a", items...))
	}
	for range MaxTransitions/MaxBatch + 1 {
		w.do(submitCmd(benchSpecs(MaxBatch)...))
		run()
	}
	w.do(deleteQueueCmd("bench", true))
	broadcast := w.do(submitCmd(&fsmpb.TaskSpec{Queue: "bench", Broadcast: &fsmpb.BroadcastSpec{}})).IDs[0]
	run()
	w.do(tickCmd())
	w.do(tickCmd())
	q := w.m.queueStates["bench"]
	if q == nil || q.rec.deleting || q.finishedCount() != 1 || w.task(broadcast).Broadcast().Acked != 1 {
		t.Fatalf("the queue is %+v, want it to stay with the target that has ended", q)
	}
	checkMachine(t, w.m)
}

// newMachineWithPinnedInput returns a state machine whose queue "bench" has a dead task, the
// succeeded parent that a retry of that task would need, and the given number of full batches of
// cancelled tasks.
func newMachineWithPinnedInput(t *testing.T, batches int) *testMachine {
	const parent, child = 1, 2
	w := newMachineAtLevel(t, Level)
	w.apply(submitCmd(&fsmpb.TaskSpec{Queue: "bench"}, &fsmpb.TaskSpec{Queue: "bench", AfterItems: []uint32{0}}))
	w.do(openCmd(&fsmpb.OpenSession{Worker: "w1", Boot: "a", Slots: 1, Queues: []*fsmpb.QueueWeight{{Queue: "bench"}}}))
	w.do(assignCmd(1, 1))
	w.do(completeCmd("w1/a", &fsmpb.Completion{Task: parent, Fence: w.task(parent).Fence}))
	w.do(killCmd("", child))
	if class := w.m.recordClassOf(w.task(parent)); class != keptForRetry {
		t.Fatalf("the parent is in list %d, want it kept for a retry", class)
	}
	for range batches {
		w.do(cancelCmd("", w.do(submitCmd(benchSpecs(MaxBatch)...)).IDs...))
	}
	return w
}

func TestDeletionRemovesPinnedInputs(t *testing.T) {
	w := newMachineWithPinnedInput(t, 0)
	w.do(deleteQueueCmd("bench", true))
	if q := w.m.queueStates["bench"]; q != nil {
		t.Errorf("the queue remains with %d records", q.finishedCount())
	}
	checkMachine(t, w.m)
}

func TestNewTaskSavesNoRecordFromDeletion(t *testing.T) {
	w := newMachineWithPinnedInput(t, MaxTransitions/MaxBatch+1)
	w.do(deleteQueueCmd("bench", true))
	w.do(submitCmd(benchSpecs(1)...))
	w.do(tickCmd())
	w.do(tickCmd())
	if q := w.m.queueStates["bench"]; q.rec.deleting || q.finishedCount() != 0 || q.unfinishedCount() != 1 {
		t.Errorf("deleting: %t, %d records and %d unfinished tasks, want only the new task", q.rec.deleting, q.finishedCount(), q.unfinishedCount())
	}
	checkMachine(t, w.m)
}
