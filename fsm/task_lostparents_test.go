package fsm

import (
	"fmt"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// succeedReady opens a new session that completes the ready tasks of the default queue.
func (w *testMachine) succeedReady() {
	name := fmt.Sprint("w", w.index)
	s := w.do(openCmd(&fsmpb.OpenSession{Worker: name, Boot: "a", Slots: 9, Queues: []*fsmpb.QueueWeight{{Queue: "default"}}})).Session
	for _, t := range w.do(assignCmd(s.ID, 9)).Tasks {
		w.do(completeCmd(name+"/a", &fsmpb.Completion{Task: t.ID, Fence: t.Fence}))
	}
}

func TestLateRetryIsRejectedAfterParentFailed(t *testing.T) {
	const approve, prepare, pay = 1, 2, 3
	for name, remove := range map[string]*fsmpb.Command{
		"kept":          tickCmd(),
		"deleted":       deleteCmd(approve),
		"queue deleted": deleteQueueCmd("approvals", true),
		"evicted":       queueCmd(&fsmpb.SetQueue{Queue: "approvals", Settings: &fsmpb.QueueSettings{RetainDeadCount: new(uint64(0))}}),
	} {
		for _, level := range []uint32{3, Level} {
			for _, end := range []*fsmpb.Command{tickCmd(), killCmd("", pay)} {
				w := newMachineAtLevel(t, level)
				w.apply(submitCmd(&fsmpb.TaskSpec{Queue: "approvals"}, &fsmpb.TaskSpec{}, &fsmpb.TaskSpec{AfterItems: []uint32{0, 1}}))
				w.apply(end, cancelCmd("", approve), killCmd("", prepare))
				w.raiseLevel()
				w.apply(remove)
				w.advance(3 * oneDay)
				checkMachine(t, w.m)
				w.m = mustRestore(t, snapshotBytes(t, w.m))
				w.apply(retryDeadCmd(&fsmpb.RetryDead{Dependents: true}))
				if r := w.do(retryCmd(pay)); r.Outcomes[0] != ParentFailed || r.IDs[0] != approve {
					t.Errorf("%s, from level %d: the retry gives %v %v, want PARENT_FAILED (S34)", name, level, r.Outcomes, r.IDs)
				}
				w.advance(14 * oneDay)
				if w.m.dependencies.removedFailedParentIDs.Len()+len(w.m.dependencies.numTasksNeedingSuccessByParent) > 0 {
					t.Errorf("%s, from level %d: a parent is remembered without a dependent", name, level)
				}
			}
		}
	}
}

// The second parent is cancelled and evicted during the submit, before its dependent is added.
func TestParentRemovedWithinTheSubmit(t *testing.T) {
	const prepare, approve, pay = 1, 2, 3
	w := newMachineAtLevel(t, Level)
	w.apply(queueCmd(&fsmpb.SetQueue{Queue: "approvals", Settings: &fsmpb.QueueSettings{RetainDeadCount: new(uint64(0))}}))
	w.apply(submitCmd(&fsmpb.TaskSpec{}), killCmd("", prepare))
	w.apply(submitCmd(&fsmpb.TaskSpec{Queue: "approvals", After: []uint64{prepare}}, &fsmpb.TaskSpec{After: []uint64{prepare}, AfterItems: []uint32{0}}))
	checkMachine(t, w.m)
	w.m = mustRestore(t, snapshotBytes(t, w.m))
	w.apply(retryCmd(prepare))
	if r := w.do(retryCmd(pay)); r.Outcomes[0] != ParentFailed || r.IDs[0] != approve {
		t.Errorf("the retry gives %v %v, want PARENT_FAILED (S34)", r.Outcomes, r.IDs)
	}
}

func TestLateRepairOfABatch(t *testing.T) {
	for _, level := range []uint32{3, Level} {
		w := newMachineAtLevel(t, level)
		w.apply(submitBatchCmd(&fsmpb.BatchSpec{OnSuccess: []*fsmpb.TaskSpec{{Queue: "reports"}}}, &fsmpb.TaskSpec{}, &fsmpb.TaskSpec{}), killCmd("", 2))
		w.succeedReady()
		w.raiseLevel()
		checkMachine(t, w.m)
		w.advance(13 * oneDay)
		w.apply(retryCmd(2), killCmd("", 2))
		w.advance(13 * oneDay)
		w.apply(retryCmd(2))
		w.succeedReady()
		if w.m.Queue("reports") == nil {
			t.Errorf("from level %d: on_success was not submitted (S34)", level)
		}
		if first, _ := w.m.Task(1); first == nil && level == Level {
			t.Error("the callback lacks an input (S34)")
		}
	}
}

func TestBatchIsRemovedWithItsDeadLetters(t *testing.T) {
	w := newMachineAtLevel(t, Level)
	w.apply(submitBatchCmd(&fsmpb.BatchSpec{OnSuccess: []*fsmpb.TaskSpec{{}}}, &fsmpb.TaskSpec{}, &fsmpb.TaskSpec{}, &fsmpb.TaskSpec{}), killCmd("", 2), cancelCmd("", 3))
	w.succeedReady()
	w.advance(14 * oneDay)
	if w.m.batches.records.Len()+w.m.tasks.Len() > 0 {
		t.Errorf("%d batches and %d tasks are left", w.m.batches.records.Len(), w.m.tasks.Len())
	}
}
