package fsm

import (
	"fmt"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// startLongWorkflow returns a running task whose history is long enough that keeping its handler
// pays off. A second worker has session 2.
func startLongWorkflow(t *testing.T) (workflowTest, uint64) {
	w := newWorkflowTest(t)
	w.do(openCmd(&fsmpb.OpenSession{Worker: "w02", Boot: "a", Steps: true, Slots: 1}))
	id := w.submit(&fsmpb.TaskSpec{})
	for i := range record.CheapReplaySteps {
		w.recordStep(id, fmt.Sprint(i))
	}
	w.suspend(id)
	w.startAttempt(id)
	return w, id
}

func (w workflowTest) suspendKeepingHandler(id uint64, signal string) (fence uint64) {
	fence = w.startAttempt(id)
	start := []*fsmpb.Park{{Kind: uint32(StepSignal), Name: signal}}
	w.do(failCmd("w01", &fsmpb.Failure{Task: id, Fence: fence, Suspend: &fsmpb.Suspend{Start: start, Keep: Second}}))
	return fence
}

func (w workflowTest) sendSignal(id uint64, name string) {
	w.do(&fsmpb.Command{Kind: &fsmpb.Command_Signal{Signal: &fsmpb.Signal{Task: id, Name: name}}})
}

func TestAKeptHandlerGetsItsTaskFirst(t *testing.T) {
	w, id := startLongWorkflow(t)
	fence := w.suspendKeepingHandler(id, "a")
	w.sendSignal(id, "a")
	w.m = mustRestore(t, snapshotBytes(t, w.m))
	if got := w.do(assignCmd(2, 1)).Tasks; len(got) > 0 || w.m.Reserved(1) != 1 {
		t.Fatalf("the other worker got %d tasks, and %d are reserved", len(got), w.m.Reserved(1))
	}
	w.startAttempt(id)
	var news strings.Builder
	for s := range w.task(id).Steps().InReplayOrder(w.task(id).ResumedFence()) {
		news.WriteString(s.Name)
	}
	if w.task(id).ResumedFence() != fence || news.String() != "a" {
		t.Errorf("resumes %d with %q, want %d with only the signal", w.task(id).ResumedFence(), news.String(), fence)
	}

	w.suspendKeepingHandler(id, "b")
	w.sendSignal(id, "b")
	w.advance(2 * baseReservationTime)
	if got := w.do(assignCmd(2, 1)).Tasks; len(got) != 1 || got[0].ResumedFence() != 0 {
		t.Errorf("after the reservation, the other worker got %v, want a replay", got)
	}
}

func TestAKeptHandlerCanAskToBeResumed(t *testing.T) {
	for _, overtakes := range []bool{false, true} {
		w, id := startLongWorkflow(t)
		ask := stepCmd("w01", &fsmpb.StepDone{Task: id, Fence: w.startAttempt(id), Resume: true})
		if overtakes {
			w.do(ask)
		}
		fence := w.suspendKeepingHandler(id, "never")
		if !overtakes {
			w.do(ask)
		}
		w.startAttempt(id)
		if _, allowed := w.task(id).KeepAdvice(); w.task(id).ResumedFence() != fence || !allowed {
			t.Errorf("overtakes %t: resumes %d, want %d; may keep again: %t", overtakes, w.task(id).ResumedFence(), fence, allowed)
		}
	}
}

// This models a kept handler that holds a lock which prevents its signals from being sent.
func TestKeepingBacksOffAfterLapses(t *testing.T) {
	w, id := startLongWorkflow(t)
	lapses := 0
	for i := range 60 {
		name := fmt.Sprint("s", i)
		w.startAttempt(id)
		if keep, _ := w.task(id).KeepAdvice(); keep > 0 {
			lapses++
			w.suspendKeepingHandler(id, name)
			w.advance(Second)
			w.startAttempt(id)
			if _, allowed := w.task(id).KeepAdvice(); allowed {
				t.Fatal("the attempt after a lapse may keep its handler")
			}
		}
		w.suspend(id, &fsmpb.Park{Kind: uint32(StepSignal), Name: name})
		w.sendSignal(id, name)
	}
	if lapses != 6 {
		t.Errorf("%d lapses in 60 waits, want 6", lapses)
	}
}
