package fsm

import (
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// purgeWithCallbacks submits n tasks that have a callback for every ending, and purges their queue, which
// retains no record.
func purgeWithCallbacks(t *testing.T, n int) *testMachine {
	w := newTestMachine(t)
	w.raiseLevel()
	w.do(queueCmd(&fsmpb.SetQueue{Queue: "jobs", Settings: &fsmpb.QueueSettings{RetainCount: new(uint64(0))}}))
	for range n / 100 {
		specs := make([]*fsmpb.TaskSpec, 100)
		for i := range specs {
			specs[i] = &fsmpb.TaskSpec{Queue: "jobs", FollowUp: []*fsmpb.TaskSpec{{Queue: "hooks", Kind: "ended"}}}
		}
		w.do(submitCmd(specs...))
	}
	w.do(sweepCmd(&fsmpb.Sweep{What: &fsmpb.TaskFilter{Queue: "jobs"}, Reason: "purged"}))
	w.advance(Second)
	if w.m.Sweep(1).FinishedAt == 0 || w.m.HasPendingWork() {
		t.Fatalf("the purge has not finished: %+v", w.m.Sweep(1))
	}
	return w
}

// runCallbacks completes all tasks of the queue hooks, and counts them by the task that they follow.
func runCallbacks(w *testMachine) map[uint64]int {
	session := w.do(openCmd(&fsmpb.OpenSession{Worker: "w", Boot: "a", Slots: 500, Queues: []*fsmpb.QueueWeight{{Queue: "hooks"}}})).Session.ID
	counts := map[uint64]int{}
	for w.m.Queue("hooks").Counts[Ready] > 0 {
		var items []*fsmpb.Completion
		for _, e := range w.apply(assignCmd(session, 500)).Events {
			if e.Kind == TaskAssigned {
				counts[e.Task.Extras.Follows]++
				items = append(items, &fsmpb.Completion{Task: e.Task.ID, Fence: e.Task.Fence})
			}
		}
		w.apply(completeCmd("w/a", items...), tickCmd())
	}
	return counts
}

func TestPurgeSubmitsCallbacksAsWorkersMakeRoom(t *testing.T) {
	const n = 5 * MaxReadyCallbacks
	w := purgeWithCallbacks(t, n)
	if ready, kept := w.m.Queue("hooks").Counts[Ready], w.m.Queue("jobs").Counts[Cancelled]; ready != MaxReadyCallbacks || kept != n {
		t.Fatalf("%d callbacks are ready, and %d records are kept", ready, kept)
	}
	checkMachine(t, w.m)

	w.m = mustRestore(t, snapshotBytes(t, w.m))
	counts := runCallbacks(w)
	for id := uint64(1); id <= n; id++ {
		if counts[id] != 1 {
			t.Fatalf("task %d has called back %d times (S61)", id, counts[id])
		}
	}
	w.advance(Second)
	if kept := w.m.Queue("jobs").Counts[Cancelled]; kept != 0 {
		t.Errorf("%d records have outlasted their callbacks", kept)
	}
}

func TestWaitingCallbackOutlastsOperators(t *testing.T) {
	const n = MaxReadyCallbacks + 100
	w := purgeWithCallbacks(t, n)
	const deleted, retried = n, n - 1
	if got := w.do(deleteQueueCmd("jobs", true)); got.Outcome == Accepted {
		t.Error("the queue was deleted with its callbacks")
	}
	w.do(deleteCmd(deleted))
	w.do(retryCmd(retried))
	if counts := runCallbacks(w); len(counts) != n-1 || counts[deleted] != 1 || counts[retried] != 0 {
		t.Errorf("%d tasks have called back, the deleted one %d times, and the retried one %d times", len(counts), counts[deleted], counts[retried])
	}
	w.do(cancelCmd("again", retried))
	if counts := runCallbacks(w); len(counts) != 1 || counts[retried] != 1 {
		t.Errorf("the next ending has called back for %v", counts)
	}
}
