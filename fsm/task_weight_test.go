package fsm

import (
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

func (w *blobShareTest) killDocuments(n, units int) {
	for range n {
		w.do(killCmd("", w.submitDocument("a", units)))
		w.advance(Second)
	}
}

func (w *blobShareTest) wantDead(n int64) {
	w.Helper()
	checkMachine(w, w.m)
	w.m = mustRestore(w, snapshotBytes(w, w.m))
	w.advance(Second)
	if got := w.m.Queue("a").Counts[Dead]; got != n {
		w.Fatalf("the queue keeps %d dead letters, want %d", got, n)
	}
}

func TestRetentionCountsLargeValuesFromLevel6On(t *testing.T) {
	w := newBlobShareTest(t, 5, 100)
	w.do(queueCmd(&fsmpb.SetQueue{Queue: "a", Settings: &fsmpb.QueueSettings{RetainDeadBytes: new(uint64(3*blobUnitBytes + 100))}}))
	w.killDocuments(10, 1)
	w.raiseLevel()
	w.wantDead(10)
	w.killDocuments(3, 1)
	w.wantDead(13)
	w.killDocuments(1, 4) // this task can never fit, so only it is evicted
	w.wantDead(13)
	w.killDocuments(1, 1)
	w.wantDead(3)
}

func TestDefaultLimitsKeepLargeDeadLetters(t *testing.T) {
	w := newBlobShareTest(t, Level, 100)
	shared := w.uploadUnits(&fsmpb.OpenBlob{Queue: "a"}, 6)
	const n = DefaultRetainBytes/(6*blobUnitBytes) + 1
	for range n {
		w.do(killCmd("", w.do(submitCmd(&fsmpb.TaskSpec{Queue: "a", PayloadBlob: shared})).IDs[0]))
	}
	w.wantDead(n)
	limit := &fsmpb.SetQueue{Queue: "a", Settings: &fsmpb.QueueSettings{RetainDeadBytes: new(uint64(DefaultRetainBytes))}}
	if lost := w.m.DeadLossOfQueue(limit, w.now).Removed; lost != 1 {
		t.Errorf("a limit is predicted to delete %d dead letters, want 1", lost)
	}
	w.do(queueCmd(limit))
	w.wantDead(n - 1)
}

func TestMaxBytesCountsTheResultOfAFailedAttempt(t *testing.T) {
	for level, want := range map[uint32]int64{5: 0, Level: 2 * blobUnitBytes} {
		w := newBlobShareTest(t, level, 100)
		w.submit("a", 1)
		task := w.wantStarts(1)[0]
		w.do(failCmd("x/b", &fsmpb.Failure{Task: task.ID, Fence: task.Fence, Error: "no", ResultBlob: w.uploadFromAttempt(task, 2)}))
		if got := w.m.Queue("a").LiveBytes; got != want {
			t.Errorf("level %d: the queue has %d bytes, want %d", level, got, want)
		}
	}
}

// callChild runs a new workflow that calls a child with a large result, and then waits for a
// signal.
func (w *blobShareTest) callChild() (caller, child uint64, result string) {
	w.submit("a", 1)
	w.park(w.wantStarts(1)[0], &fsmpb.Park{Kind: uint32(StepCall), Name: "child", Call: &fsmpb.TaskSpec{Queue: "b"}})
	called := w.wantStarts(1)[0]
	result = w.uploadFromAttempt(called, 1)
	w.succeed(called, result)
	resumed := w.wantStarts(1)[0]
	w.park(resumed, awaitSignal())
	return resumed.ID, called.ID, result
}

func TestAHistoryOwnsTheResultsOfItsChildren(t *testing.T) {
	w := newBlobShareTest(t, Level, 100)
	caller, _, result := w.callChild()
	w.want(Accepted, deleteQueueCmd("b", true))
	w.do(killCmd("", caller))
	w.advance(Hour)
	w.want(Accepted, retryCmd(caller))
	if step := w.wantStarts(1)[0].Steps().Done[0]; step.Blob != result || w.m.ReadBlob(result, 0) == nil {
		t.Errorf("S53: the replay gets the step %+v", step)
	}
}

func TestOmittedChildResultIsProtectedOrBlocksRetry(t *testing.T) {
	w := newBlobShareTest(t, 5, 100)
	caller, child, _ := w.callChild()
	w.raiseLevel()
	w.want(TaskAwaited, deleteCmd(child))
	w.want(QueueInUse, deleteQueueCmd("b", true))
	w.do(killCmd("", caller))
	w.want(Accepted, deleteCmd(child))
	if got := w.do(retryCmd(caller)).Outcomes[0]; got != ResultGone {
		t.Errorf("S53: the retry is %v", got)
	}
	if got := w.do(retryFromCmd(caller, "child")).Outcomes[0]; got != Accepted {
		t.Errorf("the retry from the call is %v", got)
	}
}
