package fsm

import (
	"bytes"
	"strconv"
	"testing"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// newFlowsAtLevel is newWorkflowTest for a cluster that is not finalized to the newest level.
func newFlowsAtLevel(t *testing.T, level uint32) workflowTest {
	w := workflowTest{newTestMachine(t), t}
	w.apply(memberCmd(&fsmpb.SetMember{Name: "n1", ServerId: "n1/1", Level: Level}), finalizeCmd(level))
	w.do(openCmd(&fsmpb.OpenSession{Worker: "w01", Boot: "a", Steps: true, Blobs: level >= feature.Blobs, Slots: MaxSlots}))
	return w
}

// stepResult returns the result of the i-th step, which differs from that of every other step.
func stepResult(i, size int) []byte { return bytes.Repeat([]byte(strconv.Itoa(i)+" "), size)[:size] }

// recordSteps records the steps numbered [first, end), and returns how many were accepted.
func (w workflowTest) recordSteps(id uint64, first, end, size int) (accepted int) {
	fence := w.startAttempt(id)
	for i := first; i < end; i++ {
		step := &fsmpb.StepDone{Task: id, Fence: fence, Name: "step " + strconv.Itoa(i), Result: stepResult(i, size), ContentType: "application/json"}
		if w.do(stepCmd("w01", step)).Outcomes[0] == Accepted {
			accepted++
		}
		w.log = nil
	}
	return accepted
}

// idleUntilPacked applies ticks after enough time has passed for every record to be packed.
func (w workflowTest) idleUntilPacked() {
	for range 2 {
		w.now += 6 * Second
		w.apply(tickCmd())
	}
}

func TestLongHistorySpills(t *testing.T) {
	for _, level := range []uint32{feature.LongHistories - 1, feature.LongHistories} {
		w, disk := newFlowsAtLevel(t, level), new(fakeDisk)
		w.m.Spill(disk.spill(0))
		id := w.submit(&fsmpb.TaskSpec{})
		w.recordSteps(id, 0, 500, 1000)
		w.suspend(id, signalWait("approve", 0))
		w.idleUntilPacked()
		// A master of level 5 cannot load a long task from a block.
		if spilled := disk.bytesWritten > 500*1000; spilled != (level == feature.LongHistories) {
			t.Errorf("level %d: %d bytes are on disk", level, disk.bytesWritten)
		}
		again, err := disk.spill(0).Restore(bytes.NewReader(disk.writeLocal(t, w.m)))
		if err != nil || !bytes.Equal(snapshotBytes(t, again), snapshotBytes(t, w.m)) {
			t.Errorf("level %d: the state differs after a restart: %v", level, err)
		}
	}
}

func TestCallerOfFanOutIsNotRepacked(t *testing.T) {
	const calls = 1000
	w, disk := newWorkflowTest(t), new(fakeDisk)
	w.m.Spill(disk.spill(0))
	id := w.submit(&fsmpb.TaskSpec{})
	var start []*fsmpb.Park
	for i := range calls {
		start = append(start, callWait(strconv.Itoa(i)))
		start[i].Group = "all"
	}
	w.suspend(id, start...)
	w.idleUntilPacked()
	for child := id + 1; child < id+calls; child++ {
		w.now += 100 * Millisecond
		w.succeed(child, "")
		if _, packed := w.m.tasks.Outline(id); packed {
			t.Fatalf("the caller is packed after its child %d has succeeded", child)
		}
	}
}

// readStepResult returns the result of a step, whether it is inline or in a bundle.
func (w workflowTest) readStepResult(s *Step) []byte {
	if s.Bundle == "" {
		return s.Result
	}
	var data []byte
	for at := int(s.BundleOffset) / BlobChunk * BlobChunk; len(data) < 2*BlobChunk && at < int(record.BlobSize(s.Bundle)); at += BlobChunk {
		data = append(data, w.m.ReadBlob(s.Bundle, at)...)
	}
	return data[s.BundleOffset%BlobChunk:][:record.BlobSize(s.Blob)]
}

func TestSmallResultsAreBundled(t *testing.T) {
	const size = 3000
	old := newFlowsAtLevel(t, feature.LongHistories-1)
	fitted := old.recordSteps(old.submit(&fsmpb.TaskSpec{}), 0, 2000, size)

	w := newFlowsAtLevel(t, feature.LongHistories)
	id := w.submit(&fsmpb.TaskSpec{})
	if w.recordSteps(id, 0, fitted, size) != fitted || w.task(id).HasBlobs {
		t.Fatalf("%d steps, which fit below level 6, need a worker that knows blobs", fitted)
	}
	const steps = 5000
	if got := fitted + w.recordSteps(id, fitted, steps, size); got != steps {
		t.Fatalf("%d of %d steps are recorded", got, steps)
	}
	w.suspend(id, signalWait("go", 0))
	w.wantState(id, Scheduled)
	task := w.task(id)
	if weight := task.Weight(); weight.Inline > maxInlineHistoryBytes+size || weight.Total() < steps*size || len(task.OwnedBlobs()) != 4 || !task.HasBlobs {
		t.Errorf("the task weighs %+v, and has %d blobs", weight, len(task.OwnedBlobs()))
	}
	w.m = mustRestore(t, snapshotBytes(t, w.m))
	for i, s := range w.task(id).Steps().Done {
		if want := stepResult(i, size); !bytes.Equal(w.readStepResult(&s), want) || (s.Bundle != "" && s.Blob != record.BlobRef(want)) {
			t.Fatalf("step %d has another result", i)
		}
	}

	w.sendSignals(id, "go", 1, 0)
	for result, want := range map[int]Outcome{0: Duplicate, 1: Conflict} {
		again := &fsmpb.StepDone{Task: id, Fence: w.startAttempt(id), Name: "step 0", Result: stepResult(result, size), ContentType: "application/json"}
		if got := w.do(stepCmd("w01", again)).Outcomes[0]; got != want {
			t.Errorf("a bundled step is repeated with result %d: got %v, want %v", result, got, want)
		}
	}
	w.failPermanently(id)
	w.do(retryFromCmd(id, "step 1500"))
	if n := len(w.task(id).OwnedBlobs()); n != 2 || w.m.blobs.records.Len() != 2 {
		t.Errorf("1,500 steps own %d of %d blobs, want 2", n, w.m.blobs.records.Len())
	}
	w.succeed(id, "")
	if used := w.m.BlobUsage().Used; used != 0 {
		t.Errorf("%d bytes of blobs are left", used)
	}
}

// sendSignals sends n signals, and returns how many were accepted.
func (w workflowTest) sendSignals(id uint64, name string, n, size int) (accepted int) {
	for range n {
		signal := &fsmpb.Signal{Task: id, Name: name, Payload: make([]byte, size)}
		switch o := w.do(&fsmpb.Command{Kind: &fsmpb.Command_Signal{Signal: signal}}).Outcome; o {
		case Accepted:
			accepted++
		case StepsFull:
		default:
			w.t.Fatalf("signal %s: %v", name, o)
		}
		w.log = nil
	}
	return accepted
}

func TestEarlySignalsHaveTheirOwnLimits(t *testing.T) {
	for _, tt := range []struct{ size, fit int }{{0, MaxSteps}, {1021, MaxStepBytes / 1024}} {
		for _, signalsFirst := range []bool{true, false} {
			w := newFlowsAtLevel(t, feature.LongHistories)
			id := w.submit(&fsmpb.TaskSpec{})
			signals := 0
			if signalsFirst {
				signals = w.sendSignals(id, "row", tt.fit+1, tt.size)
			}
			steps := w.recordSteps(id, 0, MaxSteps-1, 10)
			w.suspend(id, signalWait("go", 0))
			signals += w.sendSignals(id, "row", tt.fit+1-signals, tt.size)
			if signals != tt.fit || steps != MaxSteps-1 || w.sendSignals(id, "go", 1, 1000) != 1 {
				t.Errorf("%+v, signals first %t: got %d signals and %d steps, or not the awaited signal", tt, signalsFirst, signals, steps)
			}
			w.wantState(id, Ready)
			mustRestore(t, snapshotBytes(t, w.m))
		}
	}
}

func TestAwaitedSignalsLeaveRoomForCompensations(t *testing.T) {
	w := newFlowsAtLevel(t, feature.LongHistories)
	id := w.submit(&fsmpb.TaskSpec{})
	row := func(index uint32) *fsmpb.Park {
		return &fsmpb.Park{Kind: uint32(StepSignal), Name: "row", Index: index}
	}
	var index uint32
	for accepted := 1; accepted == 1; index++ {
		w.suspend(id, row(index))
		w.wantState(id, Scheduled)
		accepted = w.sendSignals(id, "row", 1, 60_000)
	}
	if want := maxInlineHistoryBytes/60_000 + 1; int(index) != want+1 {
		t.Errorf("the sender was rejected after %d signals, want %d", index-1, want)
	}

	other := w.submit(&fsmpb.TaskSpec{})
	for i := range index - 1 {
		w.suspend(other, row(i))
		w.sendSignals(other, "row", 1, 60_000)
	}
	if steps := w.recordSteps(other, 0, 100, 100); steps != 100 {
		t.Errorf("%d of 100 compensations were recorded", steps)
	}
	mustRestore(t, snapshotBytes(t, w.m))
}

func TestEarlySignalsShareTheLimitsBelowLevel6(t *testing.T) {
	w := newFlowsAtLevel(t, feature.LongHistories-1)
	id := w.submit(&fsmpb.TaskSpec{})
	w.sendSignals(id, "row", 2048, 1021)
	w.suspend(id, signalWait("go", 0))
	w.wantState(id, Dead)
}
