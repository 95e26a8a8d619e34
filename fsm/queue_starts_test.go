package fsm

import (
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

func (w *blobShareTest) recordStep(t *Task, name string, units int) {
	w.want(Accepted, stepCmd("x/b", &fsmpb.StepDone{Task: t.ID, Fence: t.Fence, Name: name, ResultBlob: w.uploadFromAttempt(t, units)}))
}

func (w *blobShareTest) park(t *Task, p *fsmpb.Park) {
	w.want(Accepted, parkCmd("x/b", t.ID, t.Fence, p))
}

func awaitSignal() *fsmpb.Park { return &fsmpb.Park{Kind: uint32(StepSignal), Name: "go"} }

func shortageCmd(exhausted bool) *fsmpb.Command {
	tick := &fsmpb.Tick{Shortage: uint32(HeldByDisk), Headroom: blobUnitBytes, Exhausted: exhausted}
	return &fsmpb.Command{Kind: &fsmpb.Command_Tick{Tick: tick}}
}

func TestAQueueWithoutRoomStartsOneNewTaskAtATime(t *testing.T) {
	w := newBlobShareTest(t, Level, 4)
	w.submit("a", 1)
	oldest := w.wantStarts(1)[0]
	w.recordStep(oldest, "large", 6)
	w.submit("a", 10)
	w.submit("b", 3)
	first := w.wantStarts(1 + 3)[0]
	w.wantStarts(0)
	if q := w.m.Queue("a"); q.HeldBy != HeldByBlobs || q.Wanted != 2 || w.m.HeldBy(w.task(first.ID+1)) != HeldByBlobs {
		t.Errorf("the queue is held by %q, and wants %d slots", q.HeldBy, q.Wanted)
	}

	w.succeed(first, "")
	w.park(w.wantStarts(1)[0], awaitSignal())
	w.advance(maxThrottledStartInterval - 1)
	w.wantStarts(0)
	w.advance(1)
	w.wantStarts(1)

	w.park(oldest, &fsmpb.Park{Kind: uint32(StepCall), Name: "child", Call: &fsmpb.TaskSpec{Queue: "a"}})
	w.succeed(w.wantStarts(1)[0], "")
	resumed := w.wantStarts(1)[0]
	if resumed.ID != oldest.ID {
		t.Fatalf("task %d has started before the oldest workflow", resumed.ID)
	}
	w.succeed(resumed, "")
	if waited := w.wantStarts(7)[0]; waited.Attempts != 1 || w.m.BlobUsage().HeldQueues != 0 {
		t.Errorf("a task that has waited has had %d attempts, and %d queues are held", waited.Attempts, w.m.BlobUsage().HeldQueues)
	}
}

func TestChildrenWithoutRoomHoldTheirCallersQueue(t *testing.T) {
	w := newBlobShareTest(t, Level, 4)
	w.submit("a", 1)
	caller := w.wantStarts(1)[0]
	w.park(caller, &fsmpb.Park{Kind: uint32(StepCall), Name: "child", Call: &fsmpb.TaskSpec{Queue: "b", PayloadBlob: w.uploadFromAttempt(caller, 6)}})
	w.submit("a", 5)
	child := w.wantStarts(1)[0]
	w.succeed(child, "")
	w.do(deleteCmd(child.ID))
	w.advance(1)
	w.wantStarts(1 + 5)
}

func TestAQueueThatFillsALowDiskIsHeld(t *testing.T) {
	w := newBlobShareTest(t, Level, 1000)
	w.do(shortageCmd(false))
	w.submit("a", 1)
	growing := w.wantStarts(1)[0]
	w.want(Accepted, submitCmd(&fsmpb.TaskSpec{Queue: "a", Payload: make([]byte, 2*blobUnitBytes)}))
	w.submit("a", 1)
	w.wantStarts(2) // submitted tasks do not count as growth

	w.want(Accepted, stepCmd("x/b", &fsmpb.StepDone{Task: growing.ID, Fence: growing.Fence, Name: "inline", Result: make([]byte, 2*blobUnitBytes)}))
	w.park(growing, awaitSignal())
	w.submit("a", 5)
	w.wantStarts(1)
	w.do(shortageCmd(true))
	w.want(Accepted, signalCmd(&fsmpb.Signal{Task: growing.ID, Name: "go"}))
	w.submit("b", 2)
	w.wantStarts(2)
	if held := w.m.Queue("a").HeldBy; held != HeldByDisk {
		t.Errorf("the queue is held by %q", held)
	}
	w.do(shortageCmd(false))
	if got := w.wantStarts(1)[0]; got.ID != growing.ID {
		t.Errorf("task %d has started before the workflow", got.ID)
	}
	w.do(tickCmd())
	w.wantStarts(4)
}

func TestWaitingForTheDiskUsesNoTimeout(t *testing.T) {
	w := newBlobShareTest(t, Level, 10)
	w.want(Accepted, submitCmd(&fsmpb.TaskSpec{Queue: "a", Timeout: new(int64(Second))}))
	task := w.wantStarts(1)[0]
	for range 10 {
		w.want(BlobsFull, openBlobCmd(&fsmpb.OpenBlob{Size: blobUnitBytes, Task: task.ID, Fence: task.Fence, NoDisk: true}))
		w.advance(minUploadRetryTimeout - 1)
	}
	w.succeed(task, w.uploadFromAttempt(task, 1))
	if got := w.task(task.ID); got.State != Succeeded || got.Attempts != 1 {
		t.Errorf("the task is %v after %d attempts", got.State, got.Attempts)
	}
}

func TestAChildThatNeverFitsBlocksNoOther(t *testing.T) {
	w := newBlobShareTest(t, Level, 100)
	w.do(queueCmd(&fsmpb.SetQueue{Queue: "b", Settings: &fsmpb.QueueSettings{MaxBytes: new(uint64(blobUnitBytes))}}))
	w.submit("a", 4)
	callers := w.wantStarts(4)
	call := func(caller *Task, size int) {
		w.park(caller, &fsmpb.Park{Kind: uint32(StepCall), Name: "child", Call: &fsmpb.TaskSpec{Queue: "b", Payload: make([]byte, size)}})
	}
	call(callers[0], 1)
	w.park(w.wantStarts(1)[0], awaitSignal())
	call(callers[1], 2*blobUnitBytes)
	large := w.wantStarts(1)[0]
	call(callers[2], 2*blobUnitBytes)
	if w.task(callers[2].ID).WaitsForRoom() == nil {
		t.Error("a second child was admitted to a queue above its limit")
	}
	w.do(cancelCmd("", callers[2].ID))
	w.succeed(large, "")
	call(callers[3], 1)
	if w.task(callers[3].ID).WaitsForRoom() != nil {
		t.Error("a small child waits")
	}
}
